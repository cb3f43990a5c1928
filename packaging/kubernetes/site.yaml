# One site of a cluster on Kubernetes: a NATS server with its agent, and two nodes. See docs/install/containers.md, “Kubernetes”.
# For another site, run: sed 's/site-a/site-b/g; s/nats-a/nats-b/g' site.yaml
#
# Replace THSM_DIGEST and NATS_DIGEST. With a tag instead of a digest, a compromised registry could run its own
# code on the nodes of all sites. Also replace the example addresses.
#
# Each pod waits until you have run `thsm enroll` and `thsm join` in it. Its private keys stay on its volume.
# A starting pod also waits while its configuration directory has a file `hold`.
apiVersion: v1
kind: Namespace
metadata:
  name: threshold-hsm
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# The name server and the other sites reach this site's NATS server through this service. nats-a.example.net must
# resolve to its address. Members and routes use that one name, so both ports need the same load balancer.
apiVersion: v1
kind: Service
metadata:
  name: nats-a
  namespace: threshold-hsm
spec:
  type: LoadBalancer
  loadBalancerSourceRanges:
    - 10.42.0.0/16 # this site's pods
    - 192.0.2.0/24 # name servers, auditors, operators, the admin workstation and the other sites' nodes
    - 198.51.100.1/32 # the other two NATS servers
    - 203.0.113.1/32
  # Preserves the source addresses for the network policy.
  externalTrafficPolicy: Local
  selector: { app: nats-a }
  ports:
    - { name: members, port: 4222 }
    - { name: routes, port: 6222 }
---
# Only the other NATS servers may reach port 6222, because the admin workstation's CA could make it a server.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: nats-a
  namespace: threshold-hsm
spec:
  podSelector:
    matchLabels: { app: nats-a }
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 4222, protocol: TCP }]
    - ports: [{ port: 6222, protocol: TCP }]
      from:
        - ipBlock: { cidr: 198.51.100.1/32 }
        - ipBlock: { cidr: 203.0.113.1/32 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nats-a
  namespace: threshold-hsm
spec:
  serviceName: nats-a
  replicas: 1
  selector:
    matchLabels: { app: nats-a }
  template:
    metadata:
      labels: { app: nats-a }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise each start would make the secret files group-readable, and the programs would refuse them.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # The kubelet would create these directories as root, and world-writable on some kinds of storage.
      initContainers:
        - name: directories
          image: registry.example/threshold-hsm-nats@sha256:NATS_DIGEST
          command: [mkdir, -p, -m700, /volume/etc, /volume/store]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /volume }
      containers:
        - name: nats
          image: registry.example/threshold-hsm-nats@sha256:NATS_DIGEST
          command:
            - bash
            - -c
            - trap exit TERM; until [[ -e /etc/nats/server.conf && ! -e /etc/nats/hold ]]; do sleep 2; done; exec thsm-agent --supervise --config /etc/nats/agent.toml
          env:
            - { name: GOGC, value: "50" }
          ports:
            - { name: members, containerPort: 4222 }
            - { name: routes, containerPort: 6222 }
          startupProbe:
            tcpSocket: { port: members }
            periodSeconds: 5
            # Allows one day for `thsm join`.
            failureThreshold: 17280
          livenessProbe:
            tcpSocket: { port: members }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, subPath: etc, mountPath: /etc/nats }
            - { name: data, subPath: store, mountPath: /var/lib/nats }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          # Twice the cluster's --storage 50GiB.
          requests: { storage: 100Gi }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: site-a
  namespace: threshold-hsm
spec:
  serviceName: site-a
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: site-a }
  template:
    metadata:
      labels: { app: site-a, part: node }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Two nodes on one machine would fail, or be compromised, together.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { part: node }
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      initContainers:
        - name: directories
          image: registry.example/threshold-hsm-thsm@sha256:THSM_DIGEST
          command: [mkdir, -p, -m700, /volume/etc, /volume/data]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /volume }
      containers:
        - name: node
          image: registry.example/threshold-hsm-thsm@sha256:THSM_DIGEST
          command:
            - bash
            - -c
            - trap exit TERM; until [[ -e /etc/thsm/cluster.toml && ! -e /etc/thsm/hold ]]; do sleep 2; done; exec thsm-node --config /etc/thsm/node.toml
          # Ready once the node has caught up and answers requests. A rolling upgrade waits for this before the next node.
          readinessProbe:
            exec:
              command:
                - node
                - -e
                - fetch("http://127.0.0.1:9748/metrics").then((r) => r.text()).then((t) => process.exit(Number(!/^thsm_node_serving.* 1/m.test(t))))
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, subPath: etc, mountPath: /etc/thsm }
            - { name: data, subPath: data, mountPath: /var/lib/thsm }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOncePod]
        resources:
          requests: { storage: 20Gi }
---
# Allows only one node at a time to be evicted.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: site-a
  namespace: threshold-hsm
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { part: node }
---
# Nodes accept no connections, and can connect only to the NATS and DNS ports.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: nodes
  namespace: threshold-hsm
spec:
  podSelector:
    matchLabels: { part: node }
  policyTypes: [Ingress, Egress]
  egress:
    - ports:
        - { port: 4222, protocol: TCP }
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
