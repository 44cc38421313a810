//! The Korean summary of `yeoul status`, and the texts of its checklist. The English line is the key.

pub const TEXTS: &[(&str, &str)] = &[
    ("Partitions in sync: SOME of ALL", "동기화된 파티션: ALL개 중 SOME개"),
    ("There are no topics that you may describe", "조회할 수 있는 토픽이 없습니다"),
    ("Further problems:", "그 밖의 문제:"),
    ("Advice:", "권장 사항:"),
    (
        "Without the permission Describe for the cluster, this omits disks, controllers and the faults of replicas.",
        "클러스터의 Describe 권한이 없어 디스크, 컨트롤러, 복제본 장애는 표시하지 않습니다.",
    ),
    (
        "A topic has no backup. Add --production for the remedy and the other launch checks.",
        "백업이 없는 토픽이 있습니다. 해결 방법과 나머지 점검 항목을 보려면 --production을 추가하세요.",
    ),
    ("Fix:", "해결 방법:"),
    ("a listener lacks TLS or logins", "TLS나 로그인이 없는 리스너가 있습니다"),
    ("clients need no ACL to read or delete a topic", "클라이언트가 ACL 없이 토픽을 읽거나 삭제할 수 있습니다"),
    ("a flood of clients can stall replication", "클라이언트가 몰리면 복제가 멈출 수 있습니다"),
    ("a mistyped name creates a topic", "이름을 잘못 입력하면 토픽이 생깁니다"),
    ("there is no store outside the log directories", "로그 디렉터리 밖에 저장소가 없습니다"),
    ("one failed broker stops writes, or loses records", "브로커 하나의 장애로 쓰기가 멈추거나 레코드가 유실됩니다"),
    ("one failed controller stops all failovers", "컨트롤러 하나의 장애로 모든 장애 조치가 멈춥니다"),
    ("a topic has too few replicas", "복제본이 부족한 토픽이 있습니다"),
    (
        "min.insync.replicas of a topic is 1, or needs all replicas",
        "min.insync.replicas가 1이거나 모든 복제본을 요구하는 토픽이 있습니다",
    ),
    ("no active controller answers", "응답하는 활성 컨트롤러가 없습니다"),
    ("a node does not answer", "응답하지 않는 노드가 있습니다"),
    (
        "separate controllers do not report this, so check them by hand",
        "전용 컨트롤러는 이 항목을 보고하지 않으므로 직접 확인하세요",
    ),
    (
        "the brokers name too few racks, so replicas can fail together",
        "브로커의 broker.rack 값이 충분히 나뉘지 않아 복제본에 함께 장애가 날 수 있습니다",
    ),
    ("the witness shares the rack of a broker", "위트니스의 broker.rack 값이 브로커와 같습니다"),
    ("replicas of a partition share a rack", "한 파티션의 복제본이 broker.rack 값이 같은 브로커에 있습니다"),
    ("a tiered topic uploads no new records", "새 레코드를 업로드하지 않는 계층형 토픽이 있습니다"),
    (
        "a topic has no backup, so the loss of all disks loses its records",
        "백업이 없는 토픽이 있어 디스크를 모두 잃으면 레코드가 유실됩니다",
    ),
    ("the store fails, or the backup is late", "저장소에 장애가 있거나 백업이 늦습니다"),
    ("no broker reports a new restore point", "새 복원 지점을 보고하는 브로커가 없습니다"),
    ("the restore point is late", "복원 지점이 늦습니다"),
    ("the restore point omits a partition", "복원 지점에 빠진 파티션이 있습니다"),
    (
        "A point needs the store, a majority of the controllers, and a working leader for each partition.",
        "복원 지점을 만들려면 저장소, 과반수의 컨트롤러, 파티션마다 동작하는 리더가 필요합니다.",
    ),
    (
        "Start each node that is down, and wait for the first copies. The brokers log why a point is late.",
        "멈춘 노드를 모두 시작하고 첫 복사가 끝나기를 기다리세요. 복원 지점이 늦는 이유는 브로커 로그에 있습니다.",
    ),
    ("there are no topics yet", "아직 토픽이 없습니다"),
    ("its age is unknown", "백업 시점을 알 수 없습니다"),
    (
        "a tiered partition has no working leader, or its uploads are behind",
        "동작하는 리더가 없거나 업로드가 밀린 계층형 파티션이 있습니다",
    ),
    ("a disk has less than 20 % usable space", "사용 가능한 공간이 20 % 미만인 디스크가 있습니다"),
    ("a disk will be full within 14 days", "14일 안에 가득 찰 디스크가 있습니다"),
    ("a disk does not report its space", "남은 공간을 보고하지 않는 디스크가 있습니다"),
    ("Restart each broker with:", "각 브로커를 다음 설정으로 재시작하세요."),
    ("Restart each node with:", "각 노드를 다음 설정으로 재시작하세요."),
    ("Add replicas:", "복제본을 추가하세요."),
    ("Move replicas:", "복제본을 옮기세요."),
    (
        "Restart each broker with its own rack or zone:",
        "브로커마다 서로 다른 서버 랙이나 가용 영역을 지정해 재시작하세요.",
    ),
    (
        "Move the witness to a third rack or zone, and restart it with:",
        "위트니스를 세 번째 서버 랙이나 가용 영역으로 옮기고 다음 설정으로 재시작하세요.",
    ),
    ("Resume its uploads:", "업로드를 재개하세요."),
    ("Follow the steps for this problem in:", "다음 명령이 이 문제에 대해 안내하는 단계를 따르세요."),
    ("Create your topics, and check again:", "토픽을 만든 뒤 다시 점검하세요."),
    ("Change the default:", "기본값을 바꾸세요."),
    ("If a topic overrides it, change the topic too:", "값을 따로 지정한 토픽이 있다면 그 토픽도 바꾸세요."),
    (
        "A new cluster is the shortest way. For two brokers, give HOST3 to --witness, and omit rack C:",
        "새 클러스터를 만드는 것이 가장 빠릅니다. 브로커가 두 대라면 HOST3을 --witness에 지정하고 --racks에서 C를 빼세요.",
    ),
    (
        "Or grow this cluster (docs/how-to/operate/controllers.md). You cannot undo the first command. The second prints the ID:",
        "또는 이 클러스터를 확장하세요(docs/how-to/operate/controllers.md). 첫 명령은 되돌릴 수 없습니다. 두 번째 명령은 ID를 출력합니다.",
    ),
    (
        "Restart each node with listeners that the others can reach, and with this line instead of controller.quorum.voters:",
        "다른 노드가 접속할 수 있는 리스너를 설정하고, controller.quorum.voters 대신 다음 줄을 넣어 각 노드를 재시작하세요.",
    ),
    (
        "Copy a controller's file to each new host. Change its node.id, listeners and certificate. Then run there:",
        "컨트롤러의 설정 파일을 새 호스트마다 복사하고 node.id, 리스너, 인증서를 바꾸세요. 그 호스트에서 다음을 실행하세요.",
    ),
    ("Copy the topics to the new brokers:", "토픽을 새 브로커에 복제하세요."),
    (
        "These steps keep the records, but stop the cluster once. docs/how-to/secure/security.md also has rolling restarts.",
        "다음 단계는 레코드를 보존하지만 클러스터를 한 번 멈춥니다. 롤링 재시작 방법은 docs/how-to/secure/security.md에 있습니다.",
    ),
    (
        "Create certificates, with one --host for each node. Copy DIR/node.pem and DIR/ca.crt to all nodes:",
        "노드마다 --host를 하나씩 지정해 인증서를 만드세요. DIR/node.pem과 DIR/ca.crt를 모든 노드에 복사하세요.",
    ),
    (
        "Add a user. Put its password and your address into DIR/client.properties:",
        "사용자를 추가하세요. 그 비밀번호와 클러스터 주소를 DIR/client.properties에 넣으세요.",
    ),
    (
        "Stop all nodes, and start them with these lines. Keep your ports, and omit the listeners of a role that a node lacks:",
        "모든 노드를 멈춘 뒤 다음 설정으로 시작하세요. 기존 포트는 유지하고, 노드에 없는 역할의 리스너는 빼세요.",
    ),
    (
        "All clients then need a login. Continue with:",
        "이제 모든 클라이언트에 로그인이 필요합니다. 다음 명령으로 계속하세요.",
    ),
    (
        "Set up logins first. Then restart each node with these lines. The super users must include you and all nodes:",
        "먼저 로그인을 설정하세요. 그다음 각 노드를 다음 설정으로 재시작하세요. super.users에는 본인과 모든 노드가 있어야 합니다.",
    ),
    (
        "Give each application its permissions. The first ACL of a topic or group excludes all other users:",
        "애플리케이션마다 권한을 주세요. 토픽이나 그룹에 첫 ACL이 생기면 다른 사용자는 모두 차단됩니다.",
    ),
    (
        "The fix for logins includes this. Otherwise, extend these lines in a rolling restart (docs/how-to/secure/client-budgets.md):",
        "logins의 해결 방법에 포함되어 있습니다. 따로 하려면 다음 설정을 덧붙여 롤링 재시작하세요(docs/how-to/secure/client-budgets.md).",
    ),
    (
        "Give NODES the protocol and the listener.name.* settings of the old listener. In a second rolling restart, set:",
        "NODES에 기존 리스너의 프로토콜과 listener.name.* 설정을 지정하세요. 두 번째 롤링 재시작에서 다음을 설정하세요.",
    ),
    (
        "Choose a bucket, or a file:///DIR on another disk that all brokers share (docs/how-to/operate/tiering.md).",
        "버킷을 고르거나, 모든 브로커가 공유하는 다른 디스크의 file:///DIR을 고르세요(docs/how-to/operate/tiering.md).",
    ),
    (
        "If a log directory has the folder yeoul.tier, stop its broker and copy the content there. Restart each broker with:",
        "로그 디렉터리에 yeoul.tier 폴더가 있다면 그 브로커를 멈추고 내용을 저장소로 복사하세요. 각 브로커를 다음 설정으로 재시작하세요.",
    ),
    (
        "Enlarge the disk, or delete other programs' files. Or find the largest topics:",
        "디스크를 늘리거나 다른 프로그램의 파일을 삭제하세요. 또는 가장 큰 토픽을 찾으세요.",
    ),
    (
        "Then limit the size of their partitions. This deletes the oldest records:",
        "그다음 파티션 크기를 제한하세요. 가장 오래된 레코드가 삭제됩니다.",
    ),
    (
        "Each KEY=VALUE is a line for the node's file. Without a file, give `yeoul server` --override 'KEY=VALUE'.",
        "KEY=VALUE는 노드의 설정 파일에 넣을 줄입니다. 파일이 없다면 `yeoul server`에 --override 'KEY=VALUE'를 지정하세요.",
    ),
];

#[cfg(test)]
mod tests {
    #[test]
    fn each_translation_is_used() {
        let code = concat!(
            include_str!("../../../../broker/server/src/monitoring/checklist.rs"),
            include_str!("../../../../broker/server/src/monitoring/checklist/fixes.rs"),
            include_str!("../../../../broker/server/src/api/report.rs"),
            include_str!("text.rs"),
        );
        for (english, _) in super::TEXTS {
            assert!(code.contains(english), "{english}");
        }
    }
}
