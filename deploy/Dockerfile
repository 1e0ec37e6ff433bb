# Build from the repository root: docker build -f deploy/Dockerfile -t raft-tui .
FROM rust:1.100-alpine AS build
RUN apk add --no-cache musl-dev
WORKDIR /source
COPY . .
RUN cargo build --profile dist --locked
# A demo keeps its data in /tmp. COPY preserves the mode only of what is inside its source.
RUN mkdir /data /layout && mkdir -m 1777 /layout/tmp

FROM scratch
COPY --from=build /layout /
COPY --from=build /source/target/dist/raft-tui /usr/bin/raft-tui
COPY --from=build --chown=65532:65532 /data /var/lib/raft-tui
USER 65532:65532
# Without a UTF-8 locale, the dashboard draws in ASCII.
ENV LANG=C.UTF-8
# The data is in a subdirectory, because the root of a volume may be writable by everyone.
ENV RAFT_TUI_NODE_DATA_DIR=/var/lib/raft-tui/data
ENV RAFT_TUI_NODE_LISTEN=0.0.0.0:7001
ENV RAFT_TUI_NODE_CONTROL=0.0.0.0:7101
ENV RAFT_TUI_NODE_METRICS=0.0.0.0:9464
ENV RAFT_TUI_NODE_LOG_FILE=-
EXPOSE 7001 7101 9464
ENTRYPOINT ["/usr/bin/raft-tui"]
CMD ["node"]
