# The server and its load test: no shell, no packages, no root. `make image` builds the same without Docker: .ci/image reads
# the last stage.
FROM rust:1-bookworm AS build
WORKDIR /src
COPY . .
RUN make image-files

FROM scratch
COPY --from=build /src/dist/image/root /
COPY --from=build --chown=65532:65532 /src/dist/image/data /var/lib/roomcast
LABEL org.opencontainers.image.title=roomcast
LABEL org.opencontainers.image.licenses=Apache-2.0
ENV PATH=/usr/local/bin
# The load balancer of `roomcast dev` must be reachable through a published port. `roomcast serve` ignores this variable.
ENV ROOMCAST_BIND=0.0.0.0
USER 65532:65532
WORKDIR /var/lib/roomcast
EXPOSE 3000 4000 5000
ENTRYPOINT ["roomcast"]
