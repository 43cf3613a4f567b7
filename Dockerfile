# weft's image: docs/start/containers.md.
#
#   docker build -t weft .      compiles in the first stage; needs nothing but Docker 23 or later
#   make image                  compiles on this machine, and uses only the last stage; needs no registry

# Debian with GCC in /usr/local. It has no cross compiler, so another architecture is built under emulation.
FROM docker.io/library/gcc:16 AS compiler
WORKDIR /weft
COPY tools/deps.sh tools/
RUN tools/deps.sh build
COPY . .
ARG REVISION
RUN tools/image.sh --root && mv build/image/*/root build/root

FROM scratch
COPY --from=compiler /weft/build/root/ /
ARG REVISION
LABEL org.opencontainers.image.title="weft" \
      org.opencontainers.image.description="A Redis-compatible cache server in which every node can take writes" \
      org.opencontainers.image.licenses="MIT" \
      org.opencontainers.image.version="0.6.0" \
      org.opencontainers.image.revision="$REVISION"
ENV PATH=/usr/bin WEFT_CONTAINER=yes WEFT_HEALTH_SOCKET=/dev/shm/weft-health
# The user of Redis's and Valkey's images, so that their volumes can be read.
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379 8379
# Failures before the first success are ignored for an hour, because loading the data can take that long.
HEALTHCHECK --interval=5s --timeout=5s --retries=6 --start-period=1h CMD ["weft-server", "--health"]
ENTRYPOINT ["weft-server"]
