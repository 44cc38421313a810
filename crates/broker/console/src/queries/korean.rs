//! The Korean texts of the SQL page.

pub(crate) const TEXTS: &[(&str, &str)] = &[
    ("SQL", "SQL 쿼리"),
    ("Query", "쿼리"),
    ("Run query", "쿼리 실행"),
    ("Query with SQL", "SQL로 조회"),
    ("Result", "결과"),
    ("{n} rows", "{n}행"),
    ("{rows} from {messages} in {seconds} s.", "{messages}에서 {rows}, {seconds}초."),
    (
        "The result has more rows. The downloads contain them.",
        "결과에 행이 더 있습니다. 내려받으면 모두 볼 수 있습니다.",
    ),
    ("Download as Parquet", "Parquet으로 내려받기"),
    ("Columns of {topic}", "{topic} 토픽의 열"),
    (
        "Each topic is a table in DuckDB's SQL. `SHOW TABLES` lists the topics, and `DESCRIBE orders` lists the columns of a topic.",
        "각 토픽은 DuckDB SQL의 테이블입니다. `SHOW TABLES`는 토픽을, `DESCRIBE orders`는 토픽의 열을 보여 줍니다.",
    ),
    (
        "The query read only the newest {count} messages of topic {topic}. This command reads all messages:",
        "{topic} 토픽의 최신 메시지 {count}개만 읽었습니다. 다음 명령은 모든 메시지를 읽습니다.",
    ),
    (
        "Queries need the program `duckdb` in the broker's `PATH`. Run this command as the broker's user:",
        "쿼리를 실행하려면 브로커의 `PATH`에 `duckdb` 프로그램이 있어야 합니다. 브로커를 실행하는 사용자로 다음 명령을 실행하세요.",
    ),
    ("Enter a query of at most {size}.", "{size} 이하의 쿼리를 입력하세요."),
    ("A query can read at most {n} topics.", "쿼리 하나는 토픽을 {n}개까지 읽을 수 있습니다."),
    (
        "The result is larger than {size}. Use the command `yeoul sql`.",
        "결과가 {size}보다 큽니다. `yeoul sql` 명령을 사용하세요.",
    ),
    (
        "Messages above {size} in topic {topic}: {count}. Their rows have no key, value or headers. Use the command `yeoul sql`.",
        "{topic} 토픽에 {size}보다 큰 메시지가 {count}개 있습니다. 그 행에는 키, 값, 헤더가 없습니다. `yeoul sql` 명령을 사용하세요.",
    ),
    (
        "This query comes from a link. Read it, and then select Run query.",
        "링크로 전달된 쿼리입니다. 내용을 확인한 뒤 쿼리 실행을 누르세요.",
    ),
    (
        "The query did not run, because another site can have sent it. Run it on the SQL page.",
        "다른 사이트가 보낸 요청일 수 있어 쿼리를 실행하지 않았습니다. SQL 페이지에서 실행하세요.",
    ),
    (
        "The query exceeded the limit of 30 seconds. Use the command `yeoul sql`.",
        "쿼리가 제한 시간 30초를 넘었습니다. `yeoul sql` 명령을 사용하세요.",
    ),
    ("The broker cannot run the query: {reason}.", "브로커가 쿼리를 실행할 수 없습니다: {reason}."),
    (
        "You already run a query. It ends within 30 seconds. Try again then.",
        "이미 실행 중인 쿼리가 있습니다. 30초 안에 끝나니 그때 다시 시도하세요.",
    ),
    (
        "The broker already runs 2 queries. Each ends within 30 seconds. Try again then.",
        "브로커가 이미 쿼리 2개를 실행하고 있습니다. 각각 30초 안에 끝나니 그때 다시 시도하세요.",
    ),
    (
        "The query did not run, because topic {topic} is incomplete.",
        "{topic} 토픽의 일부를 읽을 수 없어 쿼리를 실행하지 않았습니다.",
    ),
    (
        "The query did not run, because the batch at offset {offset} of partition {partition} is unreadable: {reason}.",
        "{partition}번 파티션의 오프셋 {offset}에 있는 배치를 읽을 수 없어 쿼리를 실행하지 않았습니다: {reason}.",
    ),
    (
        "The columns of the messages need too much space. Use the command `yeoul sql`.",
        "메시지의 열에 필요한 공간이 너무 큽니다. `yeoul sql` 명령을 사용하세요.",
    ),
    (
        "This page reads only topics. For the lake's tables, use the command `yeoul sql`.",
        "이 페이지는 토픽만 읽습니다. 레이크의 테이블에는 `yeoul sql` 명령을 사용하세요.",
    ),
    (
        "Column {column} of {topic} has mixed values. They compare as text, so 9 is above 100. Declare a type in `yeoul.table.columns`.",
        "{topic} 토픽의 {column} 열에는 여러 타입의 값이 섞여 있습니다. 텍스트로 비교하므로 9가 100보다 큽니다. `yeoul.table.columns`에 타입을 선언하세요.",
    ),
];
