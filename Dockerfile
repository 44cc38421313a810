# docker build -t yeoul .
# docker run -p 9092:9092 -v yeoul:/data yeoul
FROM rust:1.95-bookworm AS build
WORKDIR /yeoul
COPY . .
RUN cargo build --profile archive --locked -p yeoul
RUN install -D --strip target/archive/yeoul /image/yeoul && mkdir /image/data

# Only the C library, certificates and a user without privileges: no shell and no package manager.
FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /image/yeoul /usr/local/bin/yeoul
COPY --from=build --chown=nonroot:nonroot /image/data /data
VOLUME /data
EXPOSE 9092
HEALTHCHECK --interval=10s --start-period=30s CMD ["yeoul", "cluster", "cluster-id", "--bootstrap-server", "127.0.0.1:9092"]
ENTRYPOINT ["yeoul"]
# Environment variables are settings, as in Apache Kafka's image. Clients of other machines need their own address of the broker in
# KAFKA_ADVERTISED_LISTENERS. The defaults have their own prefix, so that they never replace a setting of the user.
ENV YEOUL_DEFAULT_LISTENERS=PLAINTEXT://:9092,CONTROLLER://127.0.0.1:9093 \
    YEOUL_DEFAULT_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092
CMD ["server", "--data", "/data", "--environment"]
