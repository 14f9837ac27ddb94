# Lets Erlang and Elixir nodes connect. How to apply it: docs/how-to/kubernetes.md.
spec:
  template:
    spec:
      containers:
        - name: mnemon
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: MNEMON_ERLANG
              value: $(POD_NAME)@$(POD_NAME).mnemon-nodes.$(POD_NAMESPACE).svc
            - name: MNEMON_COOKIE
              valueFrom:
                secretKeyRef:
                  name: mnemon-erlang
                  key: cookie
            - name: MNEMON_ERLANG_USER
              value: default
            - name: MNEMON_ERLANG_LISTEN
              value: 0.0.0.0:7074
            # The image has no EPMD.
            - name: MNEMON_ERLANG_OWN_EPMD
              value: "true"
            - name: MNEMON_ERLANG_EPMD
              value: 0.0.0.0:4369
          ports:
            - name: epmd
              containerPort: 4369
            - name: erlang
              containerPort: 7074
