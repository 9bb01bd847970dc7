# Three servers of Clockwise. Build the image and create the two files in secrets/ first: see docs/operate/containers.md.
name: clockwise

x-container: &container
  image: ${CLOCKWISE_IMAGE:-localhost/clockwise}
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-server: &server
  <<: *container
  command: [start, --rejoin-if-empty]
  restart: unless-stopped
  stop_grace_period: 30s
  secrets: [cluster-secret, password]
  ulimits:
    nofile: 16384

x-settings: &settings
  CLOCKWISE_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
  CLOCKWISE_PASSWORD_FILE: /run/secrets/password
  # For clients in the same network. The port is not published, because the host cannot resolve the names in its answers.
  CLOCKWISE_SENTINEL_PORT: "26379"
  # For `docker compose exec`. This login does not depend on the cluster's users.
  CLOCKWISE_LOGIN_SECRET_FILE: /run/secrets/cluster-secret

services:
  s1:
    <<: *server
    environment: { <<: *settings, CLOCKWISE_ADVERTISE_HOST: s1 }
    volumes: ["s1:/data"]
    ports: ["127.0.0.1:6001:6001", "127.0.0.1:8001:8001"]
  s2:
    <<: *server
    environment: { <<: *settings, CLOCKWISE_ADVERTISE_HOST: s2 }
    volumes: ["s2:/data"]
    ports: ["127.0.0.1:6002:6001", "127.0.0.1:8002:8001"]
  s3:
    <<: *server
    environment: { <<: *settings, CLOCKWISE_ADVERTISE_HOST: s3 }
    volumes: ["s3:/data"]
    ports: ["127.0.0.1:6003:6001", "127.0.0.1:8003:8001"]

  # Creates the cluster, or adds the servers that are no members yet. Runs at every `up`, and then exits.
  # `up --wait` takes that for a failure: run `up -d`, and then `up --wait s1 s2 s3`.
  init:
    <<: *container
    command: [init, --grow, --marker, /marker/has-cluster, --timeout-ms, 5m, --server, "s1:7001,s2:7001,s3:7001"]
    restart: on-failure:3
    # The marker outlives the volumes and the project's name, so that missing volumes do not pass for a new cluster.
    volumes: ["./secrets:/marker"]
    # Only its owner may enter that folder, and the owner's id is unknown here.
    user: "0"
    cap_add: [DAC_OVERRIDE]
    depends_on: [s1, s2, s3]
    secrets: [cluster-secret]
    environment:
      CLOCKWISE_LOGIN_SECRET_FILE: /run/secrets/cluster-secret
    healthcheck:
      disable: true

volumes:
  s1:
  s2:
  s3:

secrets:
  cluster-secret:
    file: secrets/cluster-secret
  password:
    file: secrets/password
