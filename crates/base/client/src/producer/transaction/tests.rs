use protocol::TopicPartition;

use super::*;

const FIRST: Identity = Identity { id: 7, epoch: 0, is_transactional: true };
const SECOND: Identity = Identity { id: 7, epoch: 1, is_transactional: true };

fn begun() -> Transaction {
    let mut transaction = Transaction::new("t".to_owned(), FIRST, 2);
    transaction.begin().unwrap();
    transaction
}

fn tp(partition: i32) -> TopicPartition {
    TopicPartition::new("flights", partition)
}

fn refusal(code: ErrorCode) -> ApiError {
    to_api_error(&ClientError::refused(code))
}

#[test]
fn a_partition_is_added_once_for_each_transaction() {
    let mut transaction = begun();
    let partitions = [tp(0), tp(1)];
    transaction.add([&partitions[0]]);
    assert_eq!(transaction.missing(&partitions), Ok(vec![&partitions[1]]));
    transaction.begin_commit().unwrap();
    transaction.end(SECOND);
    transaction.begin().unwrap();
    assert_eq!(transaction.missing(&partitions).unwrap().len(), 2);
    assert_eq!(transaction.identity(), SECOND);
}

#[test]
fn after_a_failed_batch_the_transaction_must_be_aborted_and_the_producer_continues() {
    let mut transaction = begun();
    transaction.add(&[tp(0)]);
    transaction.on_batch_failed(&ClientError::refused(ErrorCode::MessageTooLarge));
    assert!(matches!(transaction.check_open(), Err(TransactionError::Abortable(_))));
    assert!(matches!(transaction.begin_commit(), Err(TransactionError::Abortable(_))));
    assert!(transaction.missing(&[tp(0)]).is_err());
    transaction.begin_abort().unwrap();
    transaction.end(SECOND);
    assert!(!transaction.needs_epoch());
    assert_eq!(transaction.begin(), Ok(()));
}

#[test]
fn after_a_failed_batch_the_producer_needs_a_new_epoch() {
    let mut transaction = begun();
    transaction.on_batch_failed(&ClientError::refused(ErrorCode::RequestTimedOut));
    transaction.begin_abort().unwrap();
    transaction.end(FIRST);
    assert!(transaction.needs_epoch());
    transaction.end(SECOND);
    assert!(!transaction.needs_epoch());
}

#[test]
fn a_fenced_producer_rejects_all_calls() {
    let mut transaction = begun();
    transaction.on_batch_failed(&ClientError::refused(ErrorCode::ProducerFenced));
    let fenced = TransactionError::Fatal(ApiError::new(ErrorCode::ProducerFenced, FENCED));
    assert_eq!(transaction.begin_abort(), Err(fenced.clone()));
    assert_eq!(transaction.begin_commit(), Err(fenced.clone()));
    transaction.fail(Severity::Abortable, refusal(ErrorCode::TopicAuthorizationFailed));
    transaction.end(SECOND);
    assert_eq!(transaction.begin(), Err(fenced));
}

#[test]
fn the_error_for_an_old_epoch_names_the_producer() {
    let mut transaction = begun();
    transaction.on_batch_failed(&ClientError::refused(ErrorCode::InvalidProducerEpoch));
    let error = transaction.begin_commit().unwrap_err();
    let words = "Producer with transactionalId 't' and (producerId=7, epoch=0) attempted to produce with an old epoch";
    assert_eq!(error.to_string(), words);
    assert!(matches!(error, TransactionError::Abortable(_)));
}

#[test]
fn if_the_result_is_unknown_only_the_same_call_is_allowed() {
    let mut transaction = begun();
    transaction.begin_commit().unwrap();
    assert!(matches!(transaction.begin_abort(), Err(TransactionError::InvalidState { .. })));
    assert!(matches!(transaction.begin(), Err(TransactionError::InvalidState { .. })));
    let unknown = transaction.error(refusal(ErrorCode::RequestTimedOut));
    assert!(matches!(unknown, TransactionError::Unknown(_)));
    assert_eq!(transaction.begin_commit(), Ok(()));
}

#[test]
fn during_an_abort_no_records_are_sent_and_errors_are_ignored() {
    let mut transaction = begun();
    transaction.add_offsets();
    transaction.begin_abort().unwrap();
    assert_eq!(transaction.missing(&[tp(0)]).unwrap_err().code, ErrorCode::TransactionAbortable);
    transaction.fail(Severity::Abortable, refusal(ErrorCode::TransactionAbortable));
    assert_eq!(transaction.begin_abort(), Ok(()));
    assert!(transaction.is_known());
}

#[test]
fn calls_outside_of_a_transaction_are_rejected() {
    let mut transaction = Transaction::new("t".to_owned(), FIRST, 1);
    assert!(!transaction.is_implicit());
    assert!(matches!(transaction.check_open(), Err(TransactionError::InvalidState { .. })));
    assert!(matches!(transaction.begin_commit(), Err(TransactionError::InvalidState { .. })));
    assert!(matches!(transaction.begin_abort(), Err(TransactionError::InvalidState { .. })));
}
