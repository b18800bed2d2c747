# Splitbrain with its drivers, kubectl and the Docker client. scripts/image.sh prepares the build context.

# Any image with the C library of Debian 12 or later. This one has CA certificates and curl.
ARG BASE=buildpack-deps:bookworm-curl
ARG DOCKER_CLIENT=docker:cli

FROM $DOCKER_CLIENT AS docker-client

FROM $BASE
COPY --from=docker-client /usr/local/bin/docker /usr/local/bin/
COPY --from=docker-client /usr/local/libexec/docker/cli-plugins /usr/local/libexec/docker/cli-plugins
COPY bin/ /usr/local/bin/
WORKDIR /work
ENTRYPOINT ["/usr/local/bin/splitbrain"]
