# docker build -t yeoul .
# docker run -p 9092:9092 -v yeoul:/data yeoul
# docs/how-to/operate/running.md describes the image.
FROM rust:1.100-bookworm AS build
WORKDIR /yeoul
COPY . .
RUN cargo build --release --locked
RUN install -D --strip -t /programs target/release/yeoul target/release/yeoul-lake

# `--build-context programs=DIR` takes programs that are built already.
FROM scratch AS programs
COPY --from=build /programs /

# SQL needs DuckDB. Its makers publish the native program in a Python package, for both architectures.
FROM python:3.15-slim AS duckdb
RUN pip install --no-deps --only-binary :all: --target /packages duckdb-cli==2.0.0

# The health checks of many Compose files call `nc` or `curl`.
FROM debian:bookworm-slim AS system
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates curl libstdc++6 netcat-openbsd && rm -r /var/lib/apt/lists/*

FROM system
COPY --from=duckdb /packages/duckdb_cli/duckdb /usr/local/bin/
COPY --from=programs /yeoul /yeoul-lake /usr/local/bin/
COPY packaging/image /usr/local/lib/yeoul
RUN chmod -R 755 /usr/local/lib/yeoul && /usr/local/lib/yeoul/setup
# The user of apache/kafka and confluentinc/cp-kafka, so that their volumes stay writable.
USER 1000:1000
# There is no VOLUME, because it would add an anonymous volume beside the volume of the user.
EXPOSE 9092
# The defaults have their own prefix, so that they never replace a setting of the user.
ENV YEOUL_CONTAINER=true \
    YEOUL_DEFAULT_LISTENERS=PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093 \
    YEOUL_DEFAULT_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092
# `docker compose up --wait` waits for the first check. Docker before version 25 has no --start-interval.
HEALTHCHECK --interval=1s --retries=10 --timeout=10s --start-period=120s CMD ["yeoul", "health"]
ENTRYPOINT ["/usr/local/lib/yeoul/entrypoint"]
CMD ["server", "--data", "/data", "--environment"]
