# docker build -t tidegate .
FROM rust:1.95-slim-bookworm AS build
WORKDIR /src

# RocksDB takes longest. This layer stays as long as the manifests and the scripts do.
COPY .ci .ci
COPY Cargo.toml Cargo.lock ./
COPY types/Cargo.toml types/
COPY storage/Cargo.toml storage/
COPY cluster/Cargo.toml cluster/
COPY cluster/controller/Cargo.toml cluster/controller/
COPY cluster/machines/Cargo.toml cluster/machines/
COPY cluster/model/Cargo.toml cluster/model/
COPY api/Cargo.toml api/
COPY api/admin/Cargo.toml api/admin/
COPY api/kafka/Cargo.toml api/kafka/
COPY api/kafka/handlers/Cargo.toml api/kafka/handlers/
COPY api/listener/Cargo.toml api/listener/
COPY client/Cargo.toml client/
COPY client/cli/Cargo.toml client/cli/
COPY client/transfer/Cargo.toml client/transfer/
COPY server/Cargo.toml server/
COPY server/allocator/Cargo.toml server/allocator/
COPY tests/Cargo.toml tests/
COPY tests/benches/Cargo.toml tests/benches/
COPY tests/sim/Cargo.toml tests/sim/
# Cargo reads no manifest without a source beside it.
RUN for crate in types storage cluster cluster/controller cluster/machines cluster/model \
        api api/admin api/kafka api/kafka/handlers api/listener client client/transfer client/cli \
        server server/allocator tests tests/benches tests/sim; do mkdir -p $crate/src && touch $crate/src/lib.rs; done \
    && .ci/setup rocksdb

COPY . .
RUN .ci/setup console
# With 1, the binary is that of `make dist`. It is faster, and takes twice as long to build.
ARG GUIDED=0
# The cache belongs to all clones, and cargo judges by file times.
RUN --mount=type=cache,target=/src/target \
    find web-console/dist types storage cluster api client server \( -name '*.rs' -o -name '*.gz' \) -exec touch {} + \
    && if [ "$GUIDED" = 1 ]; then .ci/dist; else cargo build --profile dist --locked -p tidegate-server --bin tidegate; fi \
    && cp target/dist/tidegate /usr/local/bin/

FROM debian:bookworm-slim
COPY --from=build /usr/local/bin/tidegate /usr/local/bin/
# The authorities of identity providers.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# A volume that is mounted here for the first time takes owner and mode from the directory.
RUN useradd --system --uid 10001 --no-create-home tidegate && install -d -o tidegate -g tidegate -m 0700 /var/lib/tidegate
USER tidegate
VOLUME /var/lib/tidegate
EXPOSE 8080
EXPOSE 9092
# Also for commands that are run in the container: `docker exec NAME tidegate topic list`.
ENV TIDEGATE_SERVER=http://127.0.0.1:8080
HEALTHCHECK --interval=10s --timeout=5s --start-period=10m CMD ["tidegate", "ready", "--quiet", "--timeout", "4s"]
ENTRYPOINT ["tidegate"]
# Clients need credentials. The first start writes a key to /var/lib/tidegate/admin.token, unless TIDEGATE_AUTH_ADMIN_TOKEN_FILE names one.
CMD ["serve", "--data-dir", "/var/lib/tidegate", "--listen", "0.0.0.0:8080", "--kafka-listen", "0.0.0.0:9092"]
