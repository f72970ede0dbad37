{{- /*
With podManagementPolicy Parallel, the StatefulSet controller deletes an outdated pod although a pod of a lower number is down,
and it does not ask the disruption budget. This policy refuses that deletion. The controller repeats it when the pods change.

The API server stops watching StatefulSets for good once no binding names them, and a policy that is installed again then sees stale
ones. So Helm keeps these two objects, and an annotation of the StatefulSet turns the policy on.
*/}}
{{- if include "tholos.guardsRollouts" . }}
{{- $name := print "tholos." .Release.Namespace "." .Release.Name | quote }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: {{ $name }}, annotations: {helm.sh/resource-policy: keep}}
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [DELETE], resources: [pods]}]
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}}
    objectSelector: {matchLabels: {{ include "tholos.nodeLabels" . | fromYaml | toJson }}}
  variables:
    - name: isGuarded
      expression: >-
        has(params.metadata.annotations) && 'guard-rollouts' in params.metadata.annotations
        && oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.uid == params.metadata.uid)
        && !has(params.metadata.deletionTimestamp)
        && int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < params.spec.replicas
    - name: isServing
      expression: >-
        !has(oldObject.metadata.deletionTimestamp)
        && oldObject.status.?conditions.orValue([]).exists(condition, condition.type == 'Ready' && condition.status == 'True')
    # The controller deletes its first pod before it records the new revision.
    - name: isOutdated
      expression: >-
        params.status.?observedGeneration.orValue(0) < params.metadata.generation
        || oldObject.metadata.labels['controller-revision-hash'] != params.status.updateRevision
    # Unlike readyReplicas, this count obeys minReadySeconds.
    - name: available
      expression: params.status.?availableReplicas.orValue(0)
  validations:
    - expression: >-
        !variables.isGuarded || !variables.isServing || !variables.isOutdated
        || variables.available >= params.spec.replicas && variables.available >= params.status.replicas
      message: another Tholos pod is not ready; the rollout goes on when it is
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: {{ $name }}, annotations: {helm.sh/resource-policy: keep}}
spec:
  policyName: {{ $name }}
  paramRef: {name: {{ .Release.Name }}, namespace: {{ quote .Release.Namespace }}, parameterNotFoundAction: Allow}
  validationActions: [Deny]
{{- end }}
