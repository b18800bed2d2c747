# Splitbrain with its drivers, kubectl and the Docker client. scripts/image.sh prepares the build context.

# Any image with the glibc that README.md names. This one has CA certificates and curl.
ARG BASE=buildpack-deps:bookworm-curl
ARG DOCKER_CLIENT=docker:cli

FROM $DOCKER_CLIENT AS docker-client

FROM $BASE
COPY --from=docker-client /usr/local/bin/docker /usr/local/bin/
COPY --from=docker-client /usr/local/libexec/docker/cli-plugins /usr/local/libexec/docker/cli-plugins
COPY bin/ /usr/local/bin/
COPY LICENSE README.md /usr/local/share/doc/splitbrain/
COPY notices/ /usr/local/share/doc/splitbrain/notices/
WORKDIR /work
ENTRYPOINT ["/usr/local/bin/splitbrain"]
