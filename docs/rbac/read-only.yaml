# A service account for the checks of `steward kube verify` that only read. With this file alone, canaries and
# TokenReview are reported as not checked, and the exit code is 3. verify.yaml adds their verbs.
#
# RBAC cannot limit a list to metadata, so this account can read every Secret. Protect its tokens accordingly.
apiVersion: v1
kind: ServiceAccount
metadata: {name: steward-verify, namespace: kube-system}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: steward-read-only}
rules:
  - apiGroups: ["*"]
    resources: ["*"]
    verbs: [list]
  # No wildcard: `get` on pods/exec or nodes/proxy allows running commands.
  - apiGroups: [""]
    resources:
      [configmaps, namespaces, nodes, pods, replicationcontrollers, secrets, serviceaccounts, services]
    verbs: [get]
  - apiGroups: [apps, batch, coordination.k8s.io, discovery.k8s.io]
    resources: ["*"]
    verbs: [get]
  - nonResourceURLs: [/readyz, /version, /metrics, /metrics/slis, /openid/v1/jwks]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: steward-read-only}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: steward-read-only}
subjects: [{kind: ServiceAccount, name: steward-verify, namespace: kube-system}]
