# Admits Erlang nodes from every pod of this namespace. Others need an entry with a namespaceSelector.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: mnemon-erlang
  labels:
    app.kubernetes.io/name: mnemon
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: mnemon
  policyTypes: ["Ingress"]
  ingress:
    - from:
        - podSelector: {}
      ports:
        - port: epmd
        - port: erlang
