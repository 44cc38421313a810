//! Environment variables that configure the Java virtual machine of Apache Kafka, and do nothing here.

const VARIABLES: [&str; 9] = [
    "JMX_PORT",
    "KAFKA_DEBUG",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_CMD_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
];

/// Logs one warning with all of them that are set.
pub fn warn_of_variables() {
    // The broker reads the JAAS file that `KAFKA_OPTS` names.
    let is_ignored = |value: String| !value.is_empty() && !value.contains("-Djava.security.auth.login.config=");
    if let Some((names, hint)) = notice(|name| std::env::var(name).is_ok_and(is_ignored)) {
        tracing::warn!(hint, "these environment variables have no effect, because Yeoul does not run on Java: {names}");
    }
}

fn notice(is_set: impl Fn(&str) -> bool) -> Option<(String, Option<&'static str>)> {
    let names: Vec<&str> = VARIABLES.into_iter().filter(|name| is_set(name)).collect();
    let asks_for_metrics = names.iter().any(|name| name.contains("JMX"));
    let hint = asks_for_metrics.then_some("set yeoul.http.listener to read the metrics over HTTP");
    (!names.is_empty()).then(|| (names.join(", "), hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_that_are_set_are_named_together() {
        assert_eq!(notice(|_| false), None);
        let (names, hint) = notice(|name| matches!(name, "KAFKA_OPTS" | "JMX_PORT")).unwrap();
        assert_eq!(names, "JMX_PORT, KAFKA_OPTS");
        assert!(hint.is_some());
    }
}
