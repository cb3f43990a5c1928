# One NATS server with its agent, five nodes, an archiving auditor, the PKCS#11 daemon and Knot, for `compose/up --single`.
# Each container sees only its own directory of the deployment and its own volume. See docs/install/containers.md, “Container directories”.
name: threshold-hsm

x-hardened: &hardened
  user: "${THSM_UID:-10001}:${THSM_GID:-10001}"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  tmpfs: ["/tmp:size=16m,mode=1777"]
  pids_limit: 128
  mem_limit: 512m
  # Equal to mem_limit, which disables swap, so that secrets are not written to disk.
  memswap_limit: 512m
  # Core dumps would contain secrets. The other limits are for hosts that do not allow higher ones.
  ulimits: { core: 0, nofile: 4096, nproc: 4096 }
  restart: unless-stopped
  networks: [bus]

x-node: &node
  <<: *hardened
  image: ${THSM_IMAGE_PREFIX:-localhost/threshold-hsm-}thsm:latest
  command: [thsm-node, --config, /etc/thsm/node.toml]
  depends_on: [nats]

services:
  nats:
    <<: *hardened
    image: ${THSM_IMAGE_PREFIX:-localhost/threshold-hsm-}nats:latest
    command: [thsm-agent, --supervise, --config, /etc/nats/agent.toml]
    environment: { GOGC: "50" }
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/nats:/etc/nats
      - nats-data:/var/lib/nats
    healthcheck:
      test:
        - CMD-SHELL
        - bash -c 'exec 3<>/dev/tcp/127.0.0.1/8222; printf "GET /healthz HTTP/1.0\n\n" >&3; grep -q "200 OK" <&3'
      interval: 30s
      timeout: 5s

  auditor:
    <<: *node
    command: [thsm, audit, archive, --as, /etc/thsm/auditor.toml, --every, "60"]
    # The home directory is the archive, which must not hold the snapshot of the receipts.
    environment: { XDG_CACHE_HOME: /tmp }
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/auditor:/etc/thsm
      - archive:/var/lib/thsm
      - backups:/var/lib/thsm-backup

  n1:
    <<: *node
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/n1:/etc/thsm
      - n1-data:/var/lib/thsm
  n2:
    <<: *node
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/n2:/etc/thsm
      - n2-data:/var/lib/thsm
  n3:
    <<: *node
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/n3:/etc/thsm
      - n3-data:/var/lib/thsm
  n4:
    <<: *node
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/n4:/etc/thsm
      - n4-data:/var/lib/thsm
  n5:
    <<: *node
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/n5:/etc/thsm
      - n5-data:/var/lib/thsm

  pkcs11d:
    <<: *node
    command: [thsm-pkcs11d, --config, /etc/thsm/pkcs11d.toml]
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/pkcs11d:/etc/thsm
      - pkcs11d-data:/var/lib/thsm
      - socket:/run/thsm
    healthcheck:
      test:
        - CMD-SHELL
        - node -e 'net.connect("/run/thsm/pkcs11d.sock").on("connect", process.exit)'
      interval: 30s
      timeout: 5s

  # Knot reaches the HSM only through the daemon's socket. It has no access to NATS.
  knot:
    <<: *hardened
    # Each background worker may start 256 signing threads.
    pids_limit: 4096
    image: ${THSM_IMAGE_PREFIX:-localhost/threshold-hsm-}knot:latest
    command:
      [bash, -c, "thsm knot watch --socket /tmp/knot.sock & exec knotd -c /etc/knot/knot.conf"]
    environment: { THSM_PKCS11_CONF: /etc/knot/pkcs11.conf }
    depends_on: [pkcs11d]
    networks: [dns]
    ports:
      - "${THSM_DNS_ADDRESS:-127.0.0.1:5300}:5300/udp"
      - "${THSM_DNS_ADDRESS:-127.0.0.1:5300}:5300/tcp"
    volumes:
      - ${THSM_DEPLOYMENT:-./deployment}/knot:/etc/knot:ro
      - knot-data:/var/lib/knot
      - socket:/run/thsm
    healthcheck:
      test: [CMD-SHELL, knotc -c /etc/knot/knot.conf status]
      interval: 30s
      timeout: 5s

networks:
  bus:
    driver: bridge
    internal: true
  dns:
    driver: bridge

volumes:
  nats-data:
  n1-data:
  n2-data:
  n3-data:
  n4-data:
  n5-data:
  pkcs11d-data:
  knot-data:
  archive:
  backups:
  socket:
