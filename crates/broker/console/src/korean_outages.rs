//! The Korean advice for nodes and replicas that do not work.

pub(crate) const TEXTS: &[(&str, &str)] = &[
    ("It is unknown whether clients can work.", "클라이언트가 동작할 수 있는지 알 수 없습니다."),
    ("Producers or consumers fail", "프로듀서나 컨슈머가 실패합니다"),
    (
        "The details need the permission `Describe` for the cluster and for all topics.",
        "자세한 내용을 보려면 클러스터와 모든 토픽에 대한 `Describe` 권한이 필요합니다.",
    ),
    ("The schema registry refuses the topic `_schemas`", "스키마 레지스트리가 `_schemas` 토픽을 거부합니다"),
    (
        "It needs compaction without retention, which would delete schemas:",
        "보존 기간이 지나면 스키마가 삭제되므로 컴팩션만 사용해야 합니다.",
    ),
    (
        "It needs a single partition. Copy the records that you need, and then delete the topic with all its records:",
        "파티션이 하나여야 합니다. 필요한 레코드를 복사한 뒤 토픽과 모든 레코드를 삭제하세요.",
    ),
    (
        "If it runs, check for a paused process, a broken network or a hanging disk.",
        "실행 중이라면 프로세스 일시 정지, 네트워크 단절, 디스크 멈춤 여부를 확인하세요.",
    ),
    ("Tiered storage fails on broker {id}", "브로커 {id}에서 계층형 스토리지 오류가 발생했습니다"),
    (
        "Reads of tiered messages can fail. Messages stay on the local disks until their upload works.",
        "계층형 스토리지의 메시지를 읽지 못할 수 있습니다. 업로드에 성공할 때까지 메시지는 로컬 디스크에 남습니다.",
    ),
    ("No active controller answers", "응답하는 활성 컨트롤러가 없습니다"),
    (
        "No active controller answers, and {n} partitions do not work",
        "응답하는 활성 컨트롤러가 없어 파티션 {n}개가 동작하지 않습니다",
    ),
    (
        "Controllers that answer: {some} of {all}. The cluster needs {majority}.",
        "컨트롤러 {all}대 중 {some}대만 응답합니다. 클러스터에는 {majority}대가 필요합니다.",
    ),
    (
        "A majority of the controllers answers, but they have not elected a leader. A controller with an empty disk does not vote.",
        "컨트롤러 과반수가 응답하지만 리더를 선출하지 못했습니다. 디스크가 빈 컨트롤러는 투표하지 않습니다.",
    ),
    (
        "Running producers and consumers work until a broker stops. Topics and leaders cannot change.",
        "실행 중인 프로듀서와 컨슈머는 브로커가 멈추기 전까지 동작합니다. 토픽과 리더는 바꿀 수 없습니다.",
    ),
    (
        "No controller can replace the missing brokers, so messages with `acks=all` fail, and consumers get no new messages.",
        "빠진 브로커를 대체할 컨트롤러가 없어 `acks=all` 메시지는 실패하고 컨슈머는 새 메시지를 받지 못합니다.",
    ),
    (
        "Start the controllers. If they run, check their logs and the network.",
        "컨트롤러를 시작하세요. 이미 실행 중이라면 로그와 네트워크를 확인하세요.",
    ),
    (
        "If this lasts, check the logs of the controllers, and the network between them.",
        "이 상태가 계속되면 컨트롤러의 로그와 컨트롤러 사이의 네트워크를 확인하세요.",
    ),
    (
        "Start node {id}. If it runs, check its log and the network.",
        "{id}번 노드를 시작하세요. 이미 실행 중이라면 로그와 네트워크를 확인하세요.",
    ),
    (
        "Start the nodes {ids}. If they run, check their logs and the network.",
        "{ids}번 노드를 시작하세요. 이미 실행 중이라면 로그와 네트워크를 확인하세요.",
    ),
    (
        "If only broker {id} is cut off, the other brokers still work: check them with `yeoul status`.",
        "{id}번 브로커만 고립되었다면 다른 브로커는 계속 동작합니다. `yeoul status` 명령으로 다른 브로커를 확인하세요.",
    ),
    (
        "{n} partitions commit no messages until the controller or their leaders remove the missing replicas.",
        "컨트롤러나 리더가 빠진 복제본을 제외할 때까지 파티션 {n}개가 메시지를 커밋하지 못합니다.",
    ),
    ("Broker {id} accepts no connection", "{id}번 브로커에 연결할 수 없습니다"),
    ("The brokers {ids} accept no connection", "{ids}번 브로커에 연결할 수 없습니다"),
    (
        "If this lasts, check the network between the brokers.",
        "이 상태가 계속되면 브로커 사이의 네트워크를 확인하세요.",
    ),
    (
        "If a broker's disks are gone for good, first run an unclean `yeoul leader-election`, so that a replica with older messages leads. Then start it empty with `yeoul server FILE --replace --accept-data-loss`.",
        "브로커의 디스크를 영영 잃었다면 먼저 `yeoul leader-election`으로 언클린 리더 선출을 실행해, 이전 메시지를 가진 복제본이 리더가 되게 하세요. 그런 다음 `yeoul server FILE --replace --accept-data-loss` 명령으로 빈 상태에서 시작하세요.",
    ),
    (
        "Then accept the loss for each partition. This command brings partition {partition} of {topic} back empty:",
        "그런 다음 파티션마다 유실을 받아들여야 합니다. 다음 명령은 {topic} 토픽의 {partition}번 파티션을 빈 상태로 되살립니다:",
    ),
    ("{n} partitions have lost all their replicas", "파티션 {n}개가 복제본을 모두 잃었습니다"),
    (
        "No broker has their log directories, so their producers and consumers fail.",
        "로그 디렉터리가 남은 브로커가 없어 프로듀서와 컨슈머가 실패합니다.",
    ),
    (
        "If a disk has only failed or is not mounted, repair it, and restart its broker.",
        "디스크가 고장 났거나 마운트되지 않았을 뿐이라면 복구한 뒤 브로커를 다시 시작하세요.",
    ),
    ("A disk of broker {id} hangs", "{id}번 브로커의 디스크가 멈췄습니다"),
    (
        "It has finished no write for `broker.session.timeout.ms`. The broker gives up its partitions and its clients, unless it is the last broker.",
        "`broker.session.timeout.ms` 동안 쓰기를 하나도 끝내지 못했습니다. 마지막 브로커가 아니라면 파티션을 넘기고 클라이언트 연결을 끊습니다.",
    ),
    ("The figures of its own console can be outdated.", "이 브로커의 콘솔에 나오는 수치는 최신이 아닐 수 있습니다."),
    (
        "Check the disk and the kernel's log. The broker returns by itself when the disk has worked for a while.",
        "디스크와 커널 로그를 확인하세요. 디스크가 한동안 정상으로 동작하면 브로커가 스스로 복귀합니다.",
    ),
    ("Broker {id} is cut off", "{id}번 브로커가 고립되었습니다"),
    (
        "Neither a controller nor a follower answers it, so it rejects reads and writes of partitions that can have another leader.",
        "컨트롤러도 팔로워도 응답하지 않아, 다른 리더가 있을 수 있는 파티션에 대한 읽기와 쓰기를 거부합니다.",
    ),
    ("Check the network of broker {id}.", "{id}번 브로커의 네트워크를 확인하세요."),
    ("Controller {id} is down or behind", "{id}번 컨트롤러가 중단되었거나 뒤처져 있습니다"),
    (
        "This affects {n} partitions, such as partition {partition} of {topic}.",
        "{topic} 토픽의 {partition}번 파티션을 포함해 파티션 {n}개가 영향을 받습니다.",
    ),
    ("Check the disks and the network of broker {id}.", "{id}번 브로커의 디스크와 네트워크를 확인하세요."),
    (
        "Broker {id} has committed messages that their leader lacks",
        "리더에 없는 커밋된 메시지가 {id}번 브로커에 있습니다",
    ),
    (
        "It keeps them, and stays out of sync until a complete replica leads. After 10 minutes, it may truncate and save them.",
        "이 브로커는 메시지를 보존하며, 온전한 복제본이 리더가 될 때까지 동기화하지 않습니다. 10분이 지나면 메시지를 따로 저장하고 잘라낼 수 있습니다.",
    ),
    (
        "Start the brokers in the column `Elr` of this command. If no other replica takes over, stop the broker of the leader:",
        "다음 명령의 `Elr` 열에 있는 브로커를 시작하세요. 다른 복제본이 리더를 넘겨받지 않으면 리더 브로커를 중지하세요:",
    ),
    ("Broker {id} has damaged messages", "{id}번 브로커에 손상된 메시지가 있습니다"),
    (
        "It cannot serve them until it has copied them from another replica.",
        "다른 레플리카에서 복사해 올 때까지 이 메시지를 제공하지 못합니다.",
    ),
    ("This command shows the repair, and what it waits for:", "다음 명령으로 복구 상태와 대기 이유를 확인하세요."),
    (
        "Broker {id} has damaged messages that no replica can repair",
        "{id}번 브로커에 어느 레플리카로도 복구할 수 없는 메시지가 있습니다",
    ),
    ("Consumers stop at these messages.", "컨슈머가 이 메시지에서 멈춥니다."),
    (
        "This command shows their offsets, and how to give them up:",
        "다음 명령으로 해당 오프셋과 메시지를 포기하는 방법을 확인하세요.",
    ),
    (
        "Broker {id} had damaged messages during the last day",
        "최근 하루 사이에 {id}번 브로커에서 메시지가 손상된 적이 있습니다",
    ),
    (
        "Check its disks and the kernel's log. This command looks for further damage:",
        "디스크와 커널 로그를 확인하세요. 다음 명령은 다른 손상이 있는지 검사합니다.",
    ),
    ("Broker {id} cannot open the files of a partition", "{id}번 브로커가 파티션의 파일을 열 수 없습니다"),
    ("It is the leader, so producers and consumers fail.", "이 브로커가 리더이므로 프로듀서와 컨슈머가 실패합니다."),
    (
        "Its log names the files and the remedy. If a disk has failed, replace it or remove it from `log.dirs`, and restart the broker.",
        "브로커 로그에 해당 파일과 조치 방법이 나옵니다. 디스크가 고장 났다면 교체하거나 `log.dirs`에서 뺀 뒤 브로커를 다시 시작하세요.",
    ),
    (
        "If a failed disk is gone for good, replace it or remove it from `log.dirs`, and restart its broker.",
        "고장 난 디스크를 되살릴 수 없다면 교체하거나 `log.dirs`에서 뺀 뒤 브로커를 다시 시작하세요.",
    ),
    ("Controller {id} is no voter", "{id}번 컨트롤러가 투표자가 아닙니다"),
    (
        "It only copies the metadata, so it cannot take over from a failed controller.",
        "메타데이터를 복제하기만 하므로 장애가 난 컨트롤러를 대신할 수 없습니다.",
    ),
    (
        "If it replaces a failed controller, restart it with `--replace`. Otherwise, run `yeoul metadata-quorum --bootstrap-server HOST:PORT --command-config FILE add-controller` with its settings file.",
        "장애가 난 컨트롤러를 교체하는 노드라면 `--replace` 옵션으로 다시 시작하세요. 그렇지 않다면 이 노드의 설정 파일로 `yeoul metadata-quorum --bootstrap-server HOST:PORT --command-config FILE add-controller` 명령을 실행하세요.",
    ),
    (
        "Broker {id} cannot write the dead letters of a share group",
        "{id}번 브로커가 공유 그룹의 데드 레터를 쓰지 못합니다",
    ),
    (
        "The group keeps these messages, and stops when it has used all its record locks.",
        "그룹은 이 메시지를 보관하며, 레코드 잠금을 모두 쓰면 멈춥니다.",
    ),
    (
        "The broker's log names the group and the cause. Repair the dead letter topic, or give up the letters: delete `errors.deadletterqueue.topic.name` of the group with `yeoul configs`.",
        "그룹과 원인은 브로커 로그에 있습니다. 데드 레터 토픽을 복구하세요. 데드 레터를 포기하려면 `yeoul configs`로 그룹의 `errors.deadletterqueue.topic.name`을 삭제하세요.",
    ),
    (
        "Broker {id} has no memory for the index of a topic's keys",
        "{id}번 브로커에 토픽의 키 인덱스를 둘 메모리가 부족합니다",
    ),
    (
        "The topic's lookups fail while this broker leads one of its partitions. Writes continue.",
        "이 브로커가 파티션을 하나라도 리더로 맡고 있으면 토픽의 키 조회가 실패합니다. 쓰기는 계속됩니다.",
    ),
    (
        "Raise the limit. Replace BYTES, and allow 25 bytes for each key of all topics with lookups:",
        "한도를 높이세요. BYTES에는 키 조회를 켠 모든 토픽의 키 수에 25를 곱한 값 이상을 넣습니다:",
    ),
    ("Broker {id} cannot update the index of a topic's keys", "{id}번 브로커가 토픽의 키 인덱스를 갱신하지 못합니다"),
    (
        "Look up any key of the topic with `yeoul get`. Its error names the cause.",
        "`yeoul get`으로 이 토픽의 아무 키나 조회하세요. 오류 메시지에 원인이 나옵니다.",
    ),
    (
        "Broker {id} has a fault that only a newer version can describe",
        "{id}번 브로커에 새 버전에서만 확인할 수 있는 장애가 있습니다",
    ),
    (
        "Run `yeoul status` with the address of an upgraded broker.",
        "업그레이드한 브로커의 주소로 `yeoul status`를 실행하세요.",
    ),
    ("Broker {id} has truncated committed messages", "{id}번 브로커가 커밋된 메시지를 잘라냈습니다"),
    (
        "The leader lacked them after an unclean election or a restored backup. The broker keeps a copy for 7 days.",
        "언클린 리더 선출이나 백업 복원 뒤에 리더에 이 메시지가 없었습니다. 브로커가 사본을 7일 동안 보관합니다.",
    ),
    (
        "To read them, run `yeoul dump-log --print-data-log --files FILE` on that machine, for each `.saved` file in {path}.",
        "메시지를 읽으려면 그 서버에서 {path} 안의 `.saved` 파일마다 `yeoul dump-log --print-data-log --files FILE` 명령을 실행하세요.",
    ),
    (
        "Then elect a leader for each partition. With this command, partition {partition} of {topic} loads its backup:",
        "그다음 파티션마다 리더를 선출하세요. 이 명령을 실행하면 {topic} 토픽의 {partition}번 파티션이 백업을 불러옵니다:",
    ),
    ("Backup", "백업"),
    ("The backup is up to date.", "백업이 최신 상태입니다."),
    ("The backup is {time} old.", "백업은 {time} 전 상태입니다."),
    (
        "The age of the backup is unknown for {n} partitions. They wait for a leader, the store or their first copy.",
        "파티션 {n}개의 백업 시점을 알 수 없습니다. 리더, 저장소 또는 첫 복사를 기다리는 중입니다.",
    ),
    ("The restore point is {time} old.", "복원 지점은 {time} 전 상태입니다."),
    ("The age of the restore point is unknown.", "복원 지점의 시각을 알 수 없습니다."),
    (
        "It omits a partition, so a restore cannot reach one moment.",
        "복원 지점에 빠진 파티션이 있어 한 시점으로 복원할 수 없습니다.",
    ),
    (
        "Partition {partition} of {topic} delays it.",
        "{topic} 토픽의 {partition}번 파티션 때문에 복원 지점이 늦어집니다.",
    ),
    ("The backup of {topic} is {time} old", "{topic} 토픽의 백업이 {time} 전 상태입니다"),
    ("A loss of all disks would lose the newer messages.", "디스크를 모두 잃으면 그 이후의 메시지가 유실됩니다."),
    ("Check the store, and the log of the leader.", "저장소와 리더의 로그를 확인하세요."),
    ("The table of {topic} gets no new rows", "{topic} 토픽의 테이블에 새 행이 추가되지 않습니다"),
    (
        "Messages wait, but the lake does not run, or reports no progress.",
        "메시지가 대기 중이지만 레이크가 실행 중이 아니거나 진행 상황을 보고하지 않습니다.",
    ),
    (
        "Start `yeoul lake`. If it runs, its log has the reason.",
        "`yeoul lake`를 시작하세요. 이미 실행 중이라면 로그에서 원인을 확인하세요.",
    ),
    ("If you no longer need the table, delete its offsets.", "테이블이 더 이상 필요 없다면 오프셋을 삭제하세요."),
    ("Broker {id} loads the backup of a partition", "{id}번 브로커가 파티션의 백업을 불러오는 중입니다"),
    (
        "Its replica lacks messages that the backup has, so it waits for the store.",
        "백업에 있는 메시지가 이 복제본에 없어 저장소를 기다립니다.",
    ),
    (
        "Wait, and fix any error of tiered storage that this broker reports.",
        "완료될 때까지 기다리세요. 이 브로커가 계층형 스토리지 오류를 보고하면 해결하세요.",
    ),
    (
        "To continue without the backup's messages, end any `yeoul.deletion.protection` of the topic, and switch its backup off. The partition can then be empty:",
        "백업의 메시지 없이 계속하려면 토픽의 `yeoul.deletion.protection` 설정을 해제하고 백업을 끄세요. 파티션이 비어 있을 수 있습니다:",
    ),
    ("Broker {id} is too slow to stay in sync", "{id}번 브로커가 너무 느려 동기화에서 제외되었습니다"),
    (
        "It delayed messages with `acks=all`, so the leaders continue without it. It returns by itself when it keeps pace.",
        "`acks=all` 메시지를 지연시켜 리더가 이 브로커 없이 진행합니다. 속도를 되찾으면 스스로 복귀합니다.",
    ),
    ("Broker {id} had lost committed messages", "{id}번 브로커에서 커밋된 메시지가 사라졌었습니다"),
    (
        "A complete replica has replaced it as the leader during the last hour. No message is lost.",
        "지난 1시간 안에 온전한 복제본이 리더를 넘겨받았습니다. 유실된 메시지는 없습니다.",
    ),
    (
        "Find out whether the disk of broker {id} was restored from a backup, or has lost writes.",
        "{id}번 브로커의 디스크가 백업에서 복원되었는지, 쓰기를 잃었는지 확인하세요.",
    ),
    ("Followers could not reach broker {id}", "팔로워가 {id}번 브로커에 연결하지 못했습니다"),
    (
        "Another replica has replaced it as the leader during the last hour.",
        "지난 1시간 안에 다른 복제본이 리더를 넘겨받았습니다.",
    ),
    ("Broker {id} gave up leading because of its disk", "{id}번 브로커가 디스크 문제로 리더를 넘겼습니다"),
    ("Controller {id} does not vote yet", "{id}번 컨트롤러가 아직 투표하지 않습니다"),
    (
        "It has started with an empty disk, and must first reach a majority of the other controllers.",
        "빈 디스크로 시작했기 때문에 먼저 다른 컨트롤러 과반수에 연결해야 합니다.",
    ),
    (
        "Start the other controllers, and check their addresses. Do not stop a node meanwhile.",
        "다른 컨트롤러를 시작하고 주소를 확인하세요. 그동안 노드를 중지하지 마세요.",
    ),
    (
        "If half or more of the controllers have lost their disks for good, see `yeoul storage recover-quorum --help`.",
        "컨트롤러 절반 이상이 디스크를 영영 잃었다면 `yeoul storage recover-quorum --help` 명령을 참고하세요.",
    ),
    ("Witness", "위트니스"),
    ("and the witness", "위트니스 동기화됨"),
    (
        "This node is the witness. The console of a broker shows its state.",
        "이 노드는 위트니스입니다. 상태는 브로커의 콘솔에서 확인하세요.",
    ),
    ("Witness {id} started", "{id}번 위트니스 시작됨"),
    ("Witness {id} removed", "{id}번 위트니스 제거됨"),
    (
        "It does not protect {n} topics, such as {topic}: that needs two replicas and `min.insync.replicas=2`. `yeoul rebalance --bootstrap-server BROKER --min-replicas 2` adds the replicas.",
        "보호되지 않는 토픽이 {n}개 있습니다(예: {topic}). 보호하려면 복제본 2개와 `min.insync.replicas=2` 설정이 필요합니다. 복제본은 `yeoul rebalance --bootstrap-server BROKER --min-replicas 2`로 추가합니다.",
    ),
    (
        "The witness has the second copy of the new messages of {n} partitions.",
        "파티션 {n}개의 새 메시지는 위트니스가 두 번째 사본을 보관합니다.",
    ),
    (
        "Only the witness is in sync for {n} partitions, and it serves no client. A broker that has the older messages copies the new ones from it, and then leads.",
        "파티션 {n}개는 위트니스만 동기화되어 있는데, 위트니스는 클라이언트 요청을 처리하지 않습니다. 이전 메시지를 가진 브로커가 위트니스에서 새 메시지를 복사한 뒤 리더가 됩니다.",
    ),
    (
        "Witness {id} is idle: it stores messages only while a broker is away.",
        "{id}번 위트니스는 대기 중입니다. 브로커 한 대가 빠진 동안에만 메시지를 저장합니다.",
    ),
    (
        "Witness {id} stores new messages, because a broker is out of sync.",
        "동기화되지 않은 브로커가 있어 {id}번 위트니스가 새 메시지를 저장하고 있습니다.",
    ),
    ("Witness {id} is full.", "{id}번 위트니스의 디스크가 가득 찼습니다."),
    ("Witness {id} is full", "{id}번 위트니스의 디스크가 가득 찼습니다"),
    ("Witness {id} sends no figures.", "{id}번 위트니스가 지표를 보내지 않습니다."),
    ("Witness {id} is away.", "{id}번 위트니스가 중단되어 있습니다."),
    ("Witness {id} is away", "{id}번 위트니스가 중단되어 있습니다"),
    ("It holds {size} of {n} partitions.", "파티션 {n}개에 {size}를 보관 중입니다."),
    (
        "Its disk has room for {size}. No recent writes show how long that lasts.",
        "디스크 여유 공간은 {size}입니다. 최근에 측정된 쓰기가 없어 얼마나 버틸지는 알 수 없습니다.",
    ),
    (
        "Its disk has room for {size}, which lasts over a year at the current write rate.",
        "디스크 여유 공간은 {size}이며, 현재 쓰기 속도로 1년 넘게 버틸 수 있습니다.",
    ),
    (
        "Its disk has room for {size}, which lasts {time} at the current write rate.",
        "디스크 여유 공간은 {size}이며, 현재 쓰기 속도로 {time} 동안 버틸 수 있습니다.",
    ),
    ("The disk of witness {id} lasts only {time}", "{id}번 위트니스의 디스크는 {time}밖에 버티지 못합니다"),
    (
        "If a broker is away for longer at the current write rate, messages with `acks=all` fail.",
        "현재 쓰기 속도에서 브로커가 그보다 오래 빠져 있으면 `acks=all` 메시지가 실패합니다.",
    ),
    (
        "Clients do not need it now, but the next failure of a broker stops messages with `acks=all`.",
        "지금은 클라이언트에 영향이 없지만, 브로커에 장애가 나면 `acks=all` 메시지가 실패합니다.",
    ),
    (
        "{n} partitions also lack a broker, so their messages with `acks=all` fail.",
        "파티션 {n}개는 브로커도 빠져 있어 `acks=all` 메시지가 실패합니다.",
    ),
    ("Give the witness more disk space.", "위트니스의 디스크 공간을 늘리세요."),
    (
        "Bring the missing broker back, or give the witness more disk space. Do not delete its files.",
        "빠진 브로커를 복구하거나 위트니스의 디스크 공간을 늘리세요. 위트니스의 파일은 지우면 안 됩니다.",
    ),
    (
        "One lost disk can lose messages of {n} topics, such as {topic}",
        "디스크 하나만 고장 나도 메시지가 유실될 수 있는 토픽 {n}개(예: {topic})",
    ),
    (
        "With one replica or `min.insync.replicas=1`, an acknowledged message can have a single copy.",
        "복제본이 하나이거나 `min.insync.replicas=1`이면 성공 응답을 받은 메시지도 한 곳에만 저장될 수 있습니다.",
    ),
    (
        "A minimum of 2 stops `acks=all` while one of two brokers is down, so first add a broker or a witness.",
        "최솟값이 2이면 브로커 두 대 중 한 대만 멈춰도 `acks=all` 쓰기가 실패하므로 먼저 브로커나 위트니스를 추가하세요.",
    ),
    ("Add replicas:", "복제본을 추가하세요:"),
    ("Raise the minimum of the cluster:", "클러스터의 최솟값을 올리세요:"),
    ("Raise the minimum of topic {topic}:", "{topic} 토픽의 최솟값을 올리세요:"),
    ("One machine has taken over the cluster", "서버 한 대가 클러스터를 넘겨받았습니다"),
    (
        "Each `min.insync.replicas` counts as 1, so new messages can have a single copy.",
        "모든 `min.insync.replicas`가 1로 적용되므로 새 메시지의 사본이 하나뿐일 수 있습니다.",
    ),
    (
        "Start the other machine with `yeoul server FILE --replace`. The minimum applies again when it votes and is in sync.",
        "다른 서버를 `yeoul server FILE --replace`로 시작하세요. 그 서버가 투표에 참여하고 동기화되면 원래 설정이 다시 적용됩니다.",
    ),
    (
        "To continue without node {id}, switch it off, and restart the other voter with `yeoul server FILE --take-over`. Never do this on both machines.",
        "{id}번 노드 없이 계속하려면 그 서버의 전원을 끄고, 남은 노드를 `yeoul server FILE --take-over`로 다시 시작하세요. 절대 두 서버 모두에서 실행하면 안 됩니다.",
    ),
];
