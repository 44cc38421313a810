//! The Korean texts of the page Plan.

pub(crate) const TEXTS: &[(&str, &str)] = &[
    ("Plan", "비용"),
    ("On premises or in a cloud?", "온프레미스인가, 클라우드인가?"),
    (
        "There are no prices for this region. Select another region.",
        "이 리전의 가격이 없습니다. 다른 리전을 선택하세요.",
    ),
    ("Use the current traffic of this cluster", "이 클러스터의 현재 트래픽으로 계산"),
    (
        "Enter a number from {min} to {max} in the marked field.",
        "표시된 칸에 {min} 이상 {max} 이하의 숫자를 입력하세요.",
    ),
    ("Seoul", "서울"),
    ("Write, MiB/s", "쓰기(MiB/s)"),
    ("Read, MiB/s", "읽기(MiB/s)"),
    ("Retention, hours", "보존 기간(시간)"),
    ("Zones", "가용 영역"),
    ("Region", "리전"),
    ("Compare costs", "비용 비교"),
    ("Yeoul on AWS in {n} zones", "AWS의 Yeoul(가용 영역 {n}개)"),
    ("Yeoul on own servers", "자체 서버의 Yeoul"),
    ("disk writes", "디스크 쓰기"),
    ("disk space", "디스크 공간"),
    ("network in", "네트워크 수신"),
    ("network out", "네트워크 송신"),
    ("partitions", "파티션"),
    ("Choice", "선택지"),
    ("First limit", "병목"),
    ("Monthly cost", "월 비용"),
    ("Lowest known total: {choice}", "가격을 아는 선택지 중 최저: {choice}"),
    (
        "{choice} has no total, because these prices are missing: {items}.",
        "{choice}의 합계는 다음 가격이 없어 계산할 수 없습니다: {items}.",
    ),
    (
        "Neither one zone nor own servers at one site survive the loss of a building. Amazon MSK always has 3 replicas in 3 zones here.",
        "단일 가용 영역 구성과 한 곳에 둔 자체 서버는 건물 전체의 장애를 견디지 못합니다. 여기서 Amazon MSK는 항상 가용 영역 3개에 복제본 3개를 둡니다.",
    ),
    (
        "Lowest known total that survives the loss of a zone: {choice}",
        "가용 영역 하나의 장애를 견디고 가격을 아는 선택지 중 최저: {choice}",
    ),
    (
        "With fewer than 3 replicas and no witness, a failed broker stops writes or puts records at risk. A witness needs 2 replicas, and one machine that can take all writes.",
        "복제본이 3개 미만이고 위트니스도 없으면 브로커 하나의 장애로 쓰기가 멈추거나 레코드를 잃을 수 있습니다. 위트니스를 쓰려면 복제본이 2개이고 장비 한 대가 전체 쓰기를 감당할 수 있어야 합니다.",
    ),
    (
        "The totals include the witness, with a disk for a day without a broker. From 3 zones on, it has its own zone without clients.",
        "합계에는 위트니스와, 브로커 한 대 없이 하루를 버틸 디스크가 포함됩니다. 가용 영역이 3개 이상이면 위트니스는 클라이언트가 없는 별도 영역에 둡니다.",
    ),
    ("a witness on {machine}", "위트니스({machine})"),
    (
        "The controllers need a third zone to survive the loss of any zone. No total includes it.",
        "어느 가용 영역의 장애든 견디려면 컨트롤러에 세 번째 가용 영역이 필요합니다. 이 비용은 합계에 없습니다.",
    ),
    ("A managed service is cheaper, by {amount} a month.", "관리형 서비스가 월 {amount} 더 저렴합니다."),
    (
        "{choice} costs less than {against} from a write rate of {rate} MiB/s.",
        "쓰기 속도 {rate} MiB/s부터는 {choice} 쪽이 {against}보다 저렴합니다.",
    ),
    ("Monthly cost by write rate, in MiB/s", "쓰기 속도(MiB/s)에 따른 월 비용"),
    (
        "Both axes are logarithmic. Reads grow with the writes.",
        "두 축은 로그 눈금입니다. 읽기는 쓰기에 비례해 늘어납니다.",
    ),
    ("The strong vertical line is your write rate.", "진한 세로선이 입력한 쓰기 속도입니다."),
    ("Prices and assumptions", "가격과 가정"),
    ("Price", "가격 항목"),
    ("Date", "기준일"),
    ("assumption", "가정"),
    ("older than a year", "1년 이상 지남"),
    (
        "The plan assumes rates after compression, peaks of twice the average, large batches, reads in the consumer's zone, and no discounts. It has no price for the location of clients, regulations, the staff who operate Yeoul, and growth.",
        "속도는 압축 후 기준이고, 최대 트래픽은 평균의 2배, 배치는 크고, 컨슈머는 자기 가용 영역에서 읽으며, 할인은 없다고 가정합니다. 클라이언트의 위치, 규제, Yeoul 운영 인력, 향후 성장은 비용에 포함하지 않습니다.",
    ),
    (
        "This command lists all assumptions and the inputs that matter most. With `--prices`, it uses your own quotes.",
        "다음 명령은 모든 가정과 비용에 가장 큰 영향을 주는 입력을 보여 줍니다. `--prices`로 직접 받은 견적을 쓸 수 있습니다.",
    ),
];
