# syntax=docker/dockerfile:1
# An image containing only the server, glibc and CA certificates.
#   docker build -f deploy/Dockerfile -t kube-apiserver .
FROM rust:1.95-slim-bookworm AS build
# A C compiler and make for the crypto library and the allocator; protoc comes with the workspace.
RUN apt-get update && apt-get install -y --no-install-recommends gcc g++ libc6-dev make && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .
# Cache downloads and build artifacts between image builds.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target \
    cargo build --release --locked -p kube-apiserver && mkdir -p /out/data && cp target/release/kube-apiserver /out/

FROM gcr.io/distroless/cc-debian12:nonroot
COPY --from=build /out/kube-apiserver /usr/local/bin/kube-apiserver
COPY --from=build --chown=nonroot:nonroot --chmod=0700 /out/data /data
VOLUME /data
EXPOSE 6443
ENTRYPOINT ["/usr/local/bin/kube-apiserver", "--data-dir=/data"]
