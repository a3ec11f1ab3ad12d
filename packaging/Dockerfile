# A node in a container. From the root of the repository:
#
#   docker build -f packaging/Dockerfile -t swim .
#   docker network create cluster
#   docker run --network cluster --network-alias nodes -v ./cluster.key:/etc/swim/cluster.key:ro swim run --discover nodes
#
# Each container with the same --network-alias is found. In Compose, --discover takes the name of the service. In Swarm, it
# takes tasks.SERVICE.
#
# The key must be readable for the user 65532, or for that of --user: the image runs as any user, and with --read-only.
# SWIM_CONFIG=/etc/swim/swim.toml names a file of settings that you mount. The state is in the volume
# /var/lib/swim, which survives a restart. With -v swim:/var/lib/swim and a fixed --hostname, it also survives a new container.

FROM rust:1-alpine AS build
RUN apk add --no-cache musl-dev
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked -p agent --no-default-features --features ring
RUN apk add --no-cache python3 && packaging/notices > copyright

# Small, but with a shell for `--on`.
FROM alpine:3
COPY --from=build /src/target/dist/swim /usr/bin/swim
COPY --from=build /src/copyright /usr/share/doc/swim/copyright
# Any user can keep a state there, as in /tmp.
RUN install -d -o 65532 -g 0 -m 1777 /var/lib/swim
# Writable also where the root is not. Commands reach the node through a socket in /tmp.
VOLUME /tmp /var/lib/swim
USER 65532:65532
# Options, other variables and a file of settings count before these.
ENV SWIM_DEFAULT_BIND=[::]:7946 SWIM_DEFAULT_HTTP=127.0.0.1:7980 SWIM_DEFAULT_KEY_FILE=/etc/swim/cluster.key
ENV SWIM_DEFAULT_STATE=/var/lib/swim/state
EXPOSE 7946/tcp 7946/udp
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=3s --start-period=5s CMD ["swim", "info"]
ENTRYPOINT ["/usr/bin/swim"]
CMD ["run"]
