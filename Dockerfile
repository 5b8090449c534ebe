# Two images of the same static binaries: `docker build -t cronclave .` runs shell commands too, and
# `docker build --target scratch -t cronclave:scratch .` has nothing but these, for servers and for
# jobs without a shell. The node is process 1, and reaps what jobs leave behind.
#
# With `--build-context files=target/static` both are made of binaries that are built already, for several
# processors at once. `--target files --output target/static` writes them.
FROM rust:1.95-alpine AS compile
RUN apk add --no-cache build-base
WORKDIR /src
COPY . .
ARG TARGETARCH
ENV CARGO_PROFILE_RELEASE_DEBUG=line-tables-only
RUN cargo build --locked --release --bin cronclave --bin cronclave-rehearse \
    && packaging/symbols.sh target/release/cronclave "/files/$TARGETARCH" \
    && cp /etc/ssl/certs/ca-certificates.crt /files/ \
    && mkdir /files/data

FROM scratch AS files
COPY --from=compile /files /

FROM scratch AS scratch
ARG TARGETARCH
COPY --from=files /ca-certificates.crt /etc/ssl/certs/
COPY --from=files /$TARGETARCH/cronclave /$TARGETARCH/cronclave-rehearse /usr/bin/
COPY --from=files --chown=10001:10001 /data /data
ENV CRONCLAVE_DATA_DIR=/data
USER 10001:10001
VOLUME /data
EXPOSE 8080/tcp 6868/tcp 8946/udp
ENTRYPOINT ["/usr/bin/cronclave"]
CMD ["agent"]

FROM debian:stable-slim AS debian
ARG TARGETARCH
COPY --from=files /ca-certificates.crt /etc/ssl/certs/
COPY --from=files /$TARGETARCH/cronclave /$TARGETARCH/cronclave-rehearse /usr/bin/
COPY --from=files --chown=10001:10001 /data /data
ENV CRONCLAVE_DATA_DIR=/data
USER 10001:10001
VOLUME /data
EXPOSE 8080/tcp 6868/tcp 8946/udp
ENTRYPOINT ["/usr/bin/cronclave"]
CMD ["agent"]
