# Three nodes of Mnemon that are one cluster. How to install, scale and update it: docs/how-to/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mnemon
  labels:
    app.kubernetes.io/name: mnemon
spec:
  # Not fewer than 3 at the first start: the nodes that MNEMON_JOIN names found the cluster together.
  replicas: 3
  serviceName: mnemon-nodes
  # The first nodes wait for each other, so none of them may have to be ready before the next one is made.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: mnemon
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mnemon
    spec:
      # May read this StatefulSet, which tells a pod that stops whether it will be back.
      serviceAccountName: mnemon
      # Variables like MNEMON_PORT, made from the names of services, are none of the node's settings.
      enableServiceLinks: false
      # The limit for the preStop hook, which waits for missing members or hands over a removed node's data: one week.
      terminationGracePeriodSeconds: 604800
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Nodes of one machine, or of one zone, may fail together.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: mnemon
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: mnemon
      containers:
        - name: mnemon
          # Built from deploy/Containerfile.
          image: mnemon:0.1.0
          args: ["serve"]
          env:
            - name: MNEMON_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # Kubernetes 1.35 and newer tell a pod the zone of its machine; before, this is empty and says nothing.
            - name: MNEMON_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: MNEMON_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: mnemon
                  key: password
            - name: MNEMON_SECRET
              valueFrom:
                secretKeyRef:
                  name: mnemon
                  key: secret
            - name: MNEMON_CLUSTER
              value: 0.0.0.0:7101
            # The others reach a new pod by its address before its name is known everywhere. When it has another address, it tells them.
            - name: MNEMON_ADVERTISE
              value: $(POD_IP):7101
            # Those that found the cluster. Leave the list as it is when you scale.
            - name: MNEMON_JOIN
              value: mnemon-0.mnemon-nodes:7101,mnemon-1.mnemon-nodes:7101,mnemon-2.mnemon-nodes:7101
            - name: MNEMON_EXPECT
              value: "3"
            # All nodes that run. If one of them is in a cluster, the first three join it as well, whatever they have lost.
            - name: MNEMON_DISCOVER
              value: dns:mnemon-nodes:7101
            # The service sends clients to any node, so all have the same databases.
            - name: MNEMON_DEFAULT_COPIES
              value: all
            # One backup of the whole cluster per day, on the volume of one pod. Set MNEMON_BACKUP_URL to copy it to S3.
            - name: MNEMON_BACKUP_EVERY
              value: "86400"
            - name: MNEMON_BACKUP_KEEP
              value: "3"
            - name: MNEMON_MAX_MEMORY
              value: 1gb
            # Until every machine knows that a pod takes no more clients.
            - name: MNEMON_STOP_DELAY
              value: "5"
          ports:
            - name: redis
              containerPort: 7070
            - name: http
              containerPort: 7072
            - name: cluster
              containerPort: 7101
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
          # The log is read before the node answers: up to ten minutes.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 120
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A node that hangs ignores SIGTERM, and must not get the week that is meant for handing over data.
            terminationGracePeriodSeconds: 120
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: ["/usr/local/bin/mnemon", "ctl", "leave", "--if-scaled-down", "--wait-for-members"]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests:
            storage: 10Gi
