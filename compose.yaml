# Three nodes in development mode behind a load balancer (docs/start/installation.md, "Docker Compose").
# Development mode accepts every client and every API caller, so all ports are published on 127.0.0.1 only.
name: roomcast

x-cluster: &cluster
  ROOMCAST_MODE: development
  ROOMCAST_CONFIG: /etc/roomcast/secret.toml
  ROOMCAST_INITIAL_CLUSTER: 1=node1:5000,2=node2:5000,3=node3:5000

x-settings: &settings
  <<: *cluster
  ROOMCAST_DATA_DIR: /var/lib/roomcast/node
  ROOMCAST_CLIENT_ADDR: 0.0.0.0:3000
  ROOMCAST_API_ADDR: 0.0.0.0:4000
  ROOMCAST_PEER_ADDR: 0.0.0.0:5000

x-roomcast: &roomcast
  image: ${ROOMCAST_IMAGE:-roomcast:0.5.0}
  depends_on:
    secret: {condition: service_completed_successfully}
  read_only: true
  restart: unless-stopped

x-node: &node
  <<: *roomcast
  command: [serve]
  # A node drains its clients for up to 25 s before it exits.
  stop_grace_period: 40s
  healthcheck:
    # The image has no shell and no curl, so the binary connects to its own node as a client.
    test: [CMD, roomcast, check, --url, "http://127.0.0.1:3000", --namespace, /healthcheck, --refusal-is-an-answer]
    interval: 10s
    timeout: 10s
    retries: 3
    start_period: 60s

services:
  # Creates the cluster secret on the first start. It borrows the shell of the load balancer's image.
  secret:
    image: haproxy:3.2
    user: "0:0"
    read_only: true
    command:
      - sh
      - -ec
      - |
        umask 077
        cd /etc/roomcast
        test -s secret.toml || echo "secret = ['$$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')']" > secret.toml
        chown 65532 secret.toml
    volumes: ["secret:/etc/roomcast"]

  node1:
    <<: *node
    build: . # for all nodes, because concurrent builds of one image name can collide
    environment:
      <<: *settings
      ROOMCAST_NODE_ID: 1
    ports: ["127.0.0.1:4001:4000"]
    volumes: ["node1:/var/lib/roomcast", "secret:/etc/roomcast:ro"]

  node2:
    <<: *node
    environment:
      <<: *settings
      ROOMCAST_NODE_ID: 2
    ports: ["127.0.0.1:4002:4000"]
    volumes: ["node2:/var/lib/roomcast", "secret:/etc/roomcast:ro"]

  node3:
    <<: *node
    environment:
      <<: *settings
      ROOMCAST_NODE_ID: 3
    ports: ["127.0.0.1:4003:4000"]
    volumes: ["node3:/var/lib/roomcast", "secret:/etc/roomcast:ro"]

  # Creates the cluster if the volumes are empty, and applies compose/cluster.toml whenever that file changes.
  # The nodes become healthy only after that.
  document:
    <<: *roomcast
    command: [apply, /compose/cluster.toml, --watch, --create]
    environment: *cluster
    # The whole folder, because a mounted file stays the old one when an editor replaces it.
    volumes: ["./compose:/compose:ro", "secret:/etc/roomcast:ro"]

  # It checks the nodes itself, so it does not wait for them to start.
  load-balancer:
    image: haproxy:3.2
    command: [haproxy, -f, /usr/local/etc/haproxy/haproxy.cfg]
    read_only: true
    restart: unless-stopped
    # The image's own stop signal would wait for every WebSocket to close.
    stop_signal: SIGTERM
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["./compose/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]

volumes:
  secret:
  node1:
  node2:
  node3:
