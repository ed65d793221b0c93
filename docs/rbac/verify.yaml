# Adds to read-only.yaml the verbs for the canaries and the TokenReview of `steward kube verify`.
#
# RBAC cannot limit `create` to a name or to 0 replicas, so the account can run pods in the namespace default.
# It can delete only canaries. --pod-canary needs an administrator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: steward-verify}
rules:
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [create]
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [steward-canary-0, steward-canary-1, steward-canary-2, steward-canary-3,
                    steward-canary-4, steward-canary-5, steward-canary-6, steward-canary-7]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: steward-verify}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: steward-verify}
subjects: [{kind: ServiceAccount, name: steward-verify, namespace: kube-system}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: steward-verify, namespace: default}
rules:
  - apiGroups: [""]
    resources: [replicationcontrollers]
    verbs: [create]
  - apiGroups: [""]
    resources: [replicationcontrollers]
    resourceNames: [steward-canary-0, steward-canary-1, steward-canary-2, steward-canary-3,
                    steward-canary-4, steward-canary-5, steward-canary-6, steward-canary-7]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: steward-verify, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: steward-verify}
subjects: [{kind: ServiceAccount, name: steward-verify, namespace: kube-system}]
