# Splitbrain with the Docker client, for machines without Linux. docs/guides/compose.md shows how to use it.
#
#   docker build -t splitbrain -f scripts/Dockerfile .
FROM rust:1-bookworm AS build
WORKDIR /source
COPY . .
RUN cargo build --release --locked

FROM docker:cli AS client

FROM debian:bookworm-slim
COPY --from=client /usr/local/bin/docker /usr/local/bin/
COPY --from=client /usr/local/libexec/docker/cli-plugins /usr/local/libexec/docker/cli-plugins
COPY --from=build /source/target/release/splitbrain /usr/local/bin/
ENTRYPOINT ["splitbrain"]
