# Three nodes with TLS on one machine. docs/operating/deploying.md has the steps.
name: raft-tui

x-node: &node
  build: { context: .., dockerfile: deploy/Dockerfile }
  # The owner of ./secret and ./data.
  user: ${RAFT_USER:?write RAFT_USER=UID:GID to deploy/.env}
  read_only: true
  tmpfs: [/tmp]
  # Enough for a state of 100 MiB in a million keys; see "Sizing" in the guide.
  mem_limit: 1g
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  # Healthy means that this node answers. `raft-tui check` judges the cluster.
  healthcheck:
    test: [CMD, raft-tui, status, --endpoints, "127.0.0.1:7101"]
    interval: 10s
    timeout: 10s
    start_period: 1m

x-environment: &environment
  # A restore or a recovery sets these three in .env; see docs/operating/backup.md.
  RAFT_TUI_NODE_CLUSTER: ${RAFT_CLUSTER:-prod}
  RAFT_TUI_NODE_PEERS: ${RAFT_PEERS:-1=raft1:7001,2=raft2:7001,3=raft3:7001}
  RAFT_TUI_NODE_ID_MAP: ${RAFT_IDS:-}
  # Only for the first start, so that nodes that lose their data cannot found a second cluster.
  RAFT_TUI_NODE_BOOTSTRAP_ONCE: ${RAFT_BOOTSTRAP:-false}
  RAFT_TUI_NODE_TOKEN_FILE: /etc/raft-tui/tokens
  RAFT_TUI_NODE_TLS_CA: /etc/raft-tui/ca.pem
  RAFT_TUI_NODE_TLS_CERT: /etc/raft-tui/n{id}.pem
  RAFT_TUI_NODE_TLS_KEY: /etc/raft-tui/n{id}.key
  # For the health check, and `docker compose exec raft1 raft-tui status`.
  RAFT_TUI_ENDPOINTS: raft1:7101,raft2:7101,raft3:7101
  RAFT_TUI_TOKEN_FILE: /etc/raft-tui/tokens
  RAFT_TUI_TLS_CA: /etc/raft-tui/ca.pem

services:
  raft1:
    <<: *node
    environment:
      <<: *environment
      RAFT_TUI_NODE_ID: "1"
      RAFT_TUI_NODE_ADVERTISE_CONTROL: 127.0.0.1:7101
    ports: ["127.0.0.1:7101:7101"]
    volumes: ["./secret:/etc/raft-tui:ro", "./data/raft1:/var/lib/raft-tui"]
  raft2:
    <<: *node
    environment:
      <<: *environment
      RAFT_TUI_NODE_ID: "2"
      RAFT_TUI_NODE_ADVERTISE_CONTROL: 127.0.0.1:7102
    ports: ["127.0.0.1:7102:7101"]
    volumes: ["./secret:/etc/raft-tui:ro", "./data/raft2:/var/lib/raft-tui"]
  raft3:
    <<: *node
    environment:
      <<: *environment
      RAFT_TUI_NODE_ID: "3"
      RAFT_TUI_NODE_ADVERTISE_CONTROL: 127.0.0.1:7103
    ports: ["127.0.0.1:7103:7101"]
    volumes: ["./secret:/etc/raft-tui:ro", "./data/raft3:/var/lib/raft-tui"]
