{{- if and .Values.crds.install .Values.createGlobalResources }}
# Made by crdgen from the types in crds/: `make fix` writes it, `make verify` compares it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  {{- include "kvfleet.definitionMetadata" . | nindent 2 }}
  name: kvclusters.kvfleet.dev
spec:
  group: kvfleet.dev
  names:
    categories:
    - kvfleet
    kind: KvCluster
    plural: kvclusters
    shortNames:
    - kvc
    singular: kvcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the cluster serves and nothing is left to do
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: Members that are ready, of those that the spec asks for
      jsonPath: .status.readyMembers
      name: Replicas
      type: string
    - description: The pod that leads shard 0
      jsonPath: .status.shards[0].primary
      name: Primary
      type: string
    - description: The version every member runs
      jsonPath: .status.version
      name: Version
      type: string
    - description: Why the cluster is ready or not
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Raft groups
      jsonPath: .spec.shards
      name: Shards
      priority: 1
      type: integer
    - description: Tenants placed on this cluster
      jsonPath: .status.tenants
      name: Tenants
      priority: 1
      type: integer
    - description: What the first member's volume holds
      jsonPath: .status.shards[0].members[0].storageUsed
      name: Storage used
      priority: 1
      type: string
    - description: The address of the data port inside the cluster
      jsonPath: .status.endpoint
      name: Endpoint
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A replicated, durable key-value store: one StatefulSet and one Raft group per shard, reached over REST through the Service of the same name.'
        properties:
          spec:
            description: The desired state of the cluster.
            properties:
              affinity:
                description: 'Where members may run, as in a Pod. A `podAntiAffinity` replaces that of `spread: Preferred`. Default: none.'
                properties:
                  nodeAffinity:
                    description: Describes node affinity scheduling rules for the pod.
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                        items:
                          description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                          properties:
                            preference:
                              description: A node selector term, associated with the corresponding weight.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements by node's labels.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements by node's fields.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            weight:
                              description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - preference
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                        properties:
                          nodeSelectorTerms:
                            description: Required. A list of node selector terms. The terms are ORed.
                            items:
                              description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                              properties:
                                matchExpressions:
                                  description: A list of node selector requirements by node's labels.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchFields:
                                  description: A list of node selector requirements by node's fields.
                                  items:
                                    description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: The label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                        type: string
                                      values:
                                        description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                              type: object
                            type: array
                        required:
                        - nodeSelectorTerms
                        type: object
                    type: object
                  podAffinity:
                    description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                        items:
                          description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                          properties:
                            podAffinityTerm:
                              description: Required. A pod affinity term, associated with the corresponding weight.
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            weight:
                              description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - podAffinityTerm
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                        items:
                          description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                          properties:
                            labelSelector:
                              description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                            matchLabelKeys:
                              description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                            mismatchLabelKeys:
                              description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                            namespaceSelector:
                              description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                            namespaces:
                              description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                              items:
                                type: string
                              type: array
                            topologyKey:
                              description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                              type: string
                          required:
                          - topologyKey
                          type: object
                        type: array
                    type: object
                  podAntiAffinity:
                    description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                    properties:
                      preferredDuringSchedulingIgnoredDuringExecution:
                        description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                        items:
                          description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                          properties:
                            podAffinityTerm:
                              description: Required. A pod affinity term, associated with the corresponding weight.
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            weight:
                              description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                              format: int32
                              type: integer
                          required:
                          - podAffinityTerm
                          - weight
                          type: object
                        type: array
                      requiredDuringSchedulingIgnoredDuringExecution:
                        description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                        items:
                          description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                          properties:
                            labelSelector:
                              description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                            matchLabelKeys:
                              description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                            mismatchLabelKeys:
                              description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                              items:
                                type: string
                              type: array
                            namespaceSelector:
                              description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                              properties:
                                matchExpressions:
                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                  items:
                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                    properties:
                                      key:
                                        description: key is the label key that the selector applies to.
                                        type: string
                                      operator:
                                        description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                        type: string
                                      values:
                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                        items:
                                          type: string
                                        type: array
                                    required:
                                    - key
                                    - operator
                                    type: object
                                  type: array
                                matchLabels:
                                  additionalProperties:
                                    type: string
                                  description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                  type: object
                              type: object
                            namespaces:
                              description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                              items:
                                type: string
                              type: array
                            topologyKey:
                              description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                              type: string
                          required:
                          - topologyKey
                          type: object
                        type: array
                    type: object
                type: object
              containerSecurityContext:
                description: 'The security context of the members'' container, as in a Pod. Default, also for fields that it leaves out: a read-only root file system, no capabilities, no privilege escalation.'
                properties:
                  allowPrivilegeEscalation:
                    description: 'AllowPrivilegeEscalation controls whether a process can gain more privileges than its parent process. This bool directly controls if the no_new_privs flag will be set on the container process. AllowPrivilegeEscalation is true always when the container is: 1) run as Privileged 2) has CAP_SYS_ADMIN Note that this field cannot be set when spec.os.name is windows.'
                    type: boolean
                  appArmorProfile:
                    description: appArmorProfile is the AppArmor options to use by this container. If set, this profile overrides the pod's appArmorProfile. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                        type: string
                      type:
                        description: 'type indicates which kind of AppArmor profile will be applied. Valid options are:   Localhost - a profile pre-loaded on the node.   RuntimeDefault - the container runtime''s default profile.   Unconfined - no AppArmor enforcement.'
                        type: string
                    required:
                    - type
                    type: object
                  capabilities:
                    description: The capabilities to add/drop when running containers. Defaults to the default set of capabilities granted by the container runtime. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      add:
                        description: Added capabilities
                        items:
                          type: string
                        type: array
                      drop:
                        description: Removed capabilities
                        items:
                          type: string
                        type: array
                    type: object
                  privileged:
                    description: Run container in privileged mode. Processes in privileged containers are essentially equivalent to root on the host. Defaults to false. Note that this field cannot be set when spec.os.name is windows.
                    type: boolean
                  procMount:
                    description: procMount denotes the type of proc mount to use for the containers. The default value is Default which uses the container runtime defaults for readonly paths and masked paths. This requires the ProcMountType feature flag to be enabled. Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  readOnlyRootFilesystem:
                    description: Whether this container has a read-only root filesystem. Default is false. Note that this field cannot be set when spec.os.name is windows.
                    type: boolean
                  runAsGroup:
                    description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  runAsNonRoot:
                    description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                    type: boolean
                  runAsUser:
                    description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  seLinuxOptions:
                    description: The SELinux context to be applied to the container. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      level:
                        description: Level is SELinux level label that applies to the container.
                        type: string
                      role:
                        description: Role is a SELinux role label that applies to the container.
                        type: string
                      type:
                        description: Type is a SELinux type label that applies to the container.
                        type: string
                      user:
                        description: User is a SELinux user label that applies to the container.
                        type: string
                    type: object
                  seccompProfile:
                    description: The seccomp options to use by this container. If seccomp options are provided at both the pod & container level, the container options override the pod options. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                        type: string
                      type:
                        description: |-
                          type indicates which kind of seccomp profile will be applied. Valid options are:

                          Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                        type: string
                    required:
                    - type
                    type: object
                  windowsOptions:
                    description: The Windows specific settings applied to all containers. If unspecified, the options from the PodSecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                    properties:
                      gmsaCredentialSpec:
                        description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                        type: string
                      gmsaCredentialSpecName:
                        description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                        type: string
                      hostProcess:
                        description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                        type: boolean
                      runAsUserName:
                        description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                        type: string
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'containerSecurityContext may not run members as root: give a runAsUser above 0 or none, and leave runAsNonRoot out'
                  rule: (!has(self.runAsNonRoot) || self.runAsNonRoot) && (!has(self.runAsUser) || self.runAsUser > 0)
                - message: 'containerSecurityContext may not give members a privilege, and they need none: leave out privileged, allowPrivilegeEscalation and capabilities.add'
                  rule: '!(has(self.privileged) && self.privileged) && !(has(self.allowPrivilegeEscalation) && self.allowPrivilegeEscalation) && !(has(self.capabilities) && has(self.capabilities.add) && size(self.capabilities.add) > 0)'
              deletionProtection:
                default: false
                description: While true, this KvCluster, its volume claims and its namespace cannot be deleted. Default false.
                type: boolean
              expiry:
                default:
                  historyRetention: 24h
                  idempotencyRetention: 10m
                  sweepInterval: 1s
                  tombstoneRetention: 24h
                description: How soon expired records free their space, and how long changes are kept. A change is in force without a restart.
                properties:
                  historyRetention:
                    default: 24h
                    description: |-
                      How long the changes of records are kept for `GET /changes`, from 1m to 168h (seven days). Default 24h.

                      A tenant's changes may go earlier: when they have more bytes than its storage quota (at least 16Mi), or when those of all tenants do not fit on the members' disks.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'expiry.historyRetention must be a duration from 1m to 168h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1m')) && n <= int(duration('168h')))
                  idempotencyRetention:
                    default: 10m
                    description: 'How long a request with an `Idempotency-Key` is remembered, from 1s to 24h: sent again within this time it gets the first answer and changes nothing. Default 10m.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'expiry.idempotencyRetention must be a duration from 1s to 24h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1s')) && n <= int(duration('24h')))
                  sweepInterval:
                    default: 1s
                    description: |-
                      The longest time from the expiry of a record until its bytes are free, from 100ms to 24h. Default 1s.

                      Readers never see an expired record, whatever this says.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'expiry.sweepInterval must be a duration from 100ms to 24h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('100ms')) && n <= int(duration('24h')))
                  tombstoneRetention:
                    default: 24h
                    description: |-
                      How long the timestamp of a deleted record is remembered, from 1m to 168h. Default 24h.

                      For clients that send `timestamp=` with their writes: until then, an older write does not bring the record back.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'expiry.tombstoneRetention must be a duration from 1m to 168h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1m')) && n <= int(duration('168h')))
                type: object
              image:
                description: |-
                  The image of the members. Default: the operator's node image when the cluster is made.

                  A running cluster keeps its image (`status.shards[].image`) when the operator is upgraded. A change restarts the members, one at a time.
                properties:
                  digest:
                    description: 'The digest, `sha256:` and 64 hexadecimal digits. It decides what runs, whatever the tag says. Default: none.'
                    maxLength: 512
                    type: string
                    x-kubernetes-validations:
                    - message: 'image.digest must be `sha256:` and 64 lower-case hexadecimal digits: copy the part of the image reference after `@`'
                      rule: self.matches('^sha256:[0-9a-f]{64}$')
                  pullPolicy:
                    description: 'When a node fetches the image. Default: the chart''s `node.image.pullPolicy`, which is IfNotPresent.'
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    type: string
                  pullSecrets:
                    description: 'Secrets of this namespace that hold the registry''s credentials, beside the chart''s `node.imagePullSecrets`. Default: none.'
                    items:
                      description: A Secret with the credentials of a registry.
                      properties:
                        name:
                          description: The Secret's name.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  repository:
                    description: 'The repository, without a tag. Default: that of the operator''s node image when the cluster is made. A running cluster keeps its own.'
                    maxLength: 255
                    minLength: 1
                    type: string
                  tag:
                    description: 'The tag. Default: that of the operator''s node image when the cluster is made. A running cluster keeps its own.'
                    maxLength: 128
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'image.tag must be a tag alone, such as 1.2.3, of letters, digits, `_`, `.` and `-`: the rest goes into image.repository and image.digest'
                      rule: self.matches('^[a-zA-Z0-9_][a-zA-Z0-9._-]*$')
                type: object
                x-kubernetes-validations:
                - fieldPath: .repository
                  message: 'image.repository must be a repository alone, in lower case and without a scheme, such as registry.example.com/team/kvfleet-node: a tag goes into image.tag, and a digest into image.digest'
                  optionalOldSelf: true
                  rule: '!has(self.repository) || self.repository.matches(''^([a-zA-Z0-9][-a-zA-Z0-9.]*(:[0-9]+)?/)?[a-z0-9]+(([./]|__?|-+)[a-z0-9]+)*$'') || (has(self.digest) && !has(self.tag) && self.repository.matches(''^([a-zA-Z0-9][-a-zA-Z0-9.]*(:[0-9]+)?/)?[a-z0-9]+(([./]|__?|-+)[a-z0-9]+)*:[a-zA-Z0-9_][a-zA-Z0-9._-]*$'')) || (oldSelf.hasValue() && oldSelf.value() == self)'
              inheritedMetadata:
                description: 'Labels and annotations of every object that is made for the cluster: pods, volume claims and Secrets too. A change restarts no member.'
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: 'Annotations. `podAnnotations` and `service.annotations` take precedence. Default: none.'
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'inheritedMetadata.annotations has a malformed key: write at most 63 letters, digits, `-`, `_` and `.`, optionally after a domain and `/`'
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: 'inheritedMetadata.annotations may not set the annotations of kvfleet.dev/ or of Kubernetes'' volumes: choose another prefix'
                      rule: self.all(key, !key.matches('^(kvfleet[.]dev|(pv|volume|volume[.]beta)[.]kubernetes[.]io)/'))
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: 'Labels, such as a team or a cost center. `podLabels` and `service.labels` take precedence. Default: none.'
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'inheritedMetadata.labels has a malformed key: write at most 63 letters, digits, `-`, `_` and `.`, optionally after a domain and `/`'
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: 'inheritedMetadata.labels has a malformed value: write letters, digits, `-`, `_` and `.`, beginning and ending with a letter or digit'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                    - message: 'inheritedMetadata.labels may not set kvfleet.dev/ labels, those of a StatefulSet, or app.kubernetes.io/name, instance and managed-by: objects are found by them, so choose other keys'
                      rule: self.all(key, !key.startsWith('kvfleet.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by', 'controller-revision-hash', 'statefulset.kubernetes.io/pod-name', 'apps.kubernetes.io/pod-index']))
                type: object
              limits:
                default:
                  longPoll: 30s
                  maxRequestTimeout: 60s
                  requestTimeout: 5s
                  scanBytes: 1Mi
                  scanItems: 100
                description: Limits of single requests. A change is in force without a restart.
                properties:
                  longPoll:
                    default: 30s
                    description: How long a request for changes (`GET /changes`) waits for one at most, and if it does not say, from 1s to 5m. Default 30s.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'limits.longPoll must be a duration from 1s to 5m, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1s')) && n <= int(duration('5m')))
                  maxRequestTimeout:
                    default: 60s
                    description: The longest time a request may ask for with `KV-Timeout`, from 10ms to 60s. Default 60s.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'limits.maxRequestTimeout must be a duration from 10ms to 60s, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('10ms')) && n <= int(duration('60s')))
                  requestTimeout:
                    default: 5s
                    description: How long a request may take if it sends no `KV-Timeout`, from 10ms to 60s. Default 5s.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'limits.requestTimeout must be a duration from 10ms to 60s, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('10ms')) && n <= int(duration('60s')))
                  scanBytes:
                    default: 1Mi
                    description: How many bytes a page of a scan holds at most, from 1Ki to 8Mi. Default 1Mi.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'limits.scanBytes must be a whole number of bytes from 1Ki to 8Mi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                      rule: 'type(self) == int ? int(self) >= quantity(''1Ki'').asInteger() && int(self) <= quantity(''8Mi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''1Ki'')) >= 0 && q.compareTo(quantity(''8Mi'')) <= 0)'
                  scanItems:
                    default: 100
                    description: How many records a page of a scan holds when the request names no `limit`, from 1 to 1000. Default 100.
                    format: int64
                    maximum: 1000
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .requestTimeout
                  message: 'limits.requestTimeout must not be longer than limits.maxRequestTimeout: lower the one or raise the other'
                  rule: '!has(self.requestTimeout) || !has(self.maxRequestTimeout) || !self.requestTimeout.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || !self.maxRequestTimeout.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || (168 * int(duration(''0'' + self.requestTimeout.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.requestTimeout.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.requestTimeout.find(''([0-9.]+(ms|s|m|h))*$'')))) <= (168 * int(duration(''0'' + self.maxRequestTimeout.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.maxRequestTimeout.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.maxRequestTimeout.find(''([0-9.]+(ms|s|m|h))*$''))))'
              logging:
                default:
                  format: json
                  level: info
                description: What members write to their standard output.
                properties:
                  format:
                    default: json
                    description: json, one object a line, or text for people. A change restarts the members, one at a time. Default json.
                    enum:
                    - json
                    - text
                    type: string
                  level:
                    default: info
                    description: 'The least severe messages that are written: error, warn, info, debug or trace. A change is in force without a restart. Default info.'
                    enum:
                    - trace
                    - debug
                    - info
                    - warn
                    - error
                    type: string
                type: object
              maintenance:
                default:
                  hibernated: false
                  holdLevel: false
                  paused: false
                description: Switches for a person who works on the cluster.
                properties:
                  fencedMembers:
                    description: |-
                      Pods that are taken out of service, for example to inspect them: fewer than half of `replicas`.

                      A fenced member is not ready, hands leadership on, and is not restarted. It still replicates and votes. Rollouts and drains of its shard wait meanwhile.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 3
                    type: array
                    x-kubernetes-list-type: set
                  hibernated:
                    default: false
                    description: |-
                      While true, all members are stopped and their volumes are kept. Default false.

                      Each member flushes its data before it exits. Set it to false and the same group starts again. Not with `storage.engine: memory`.
                    type: boolean
                  holdLevel:
                    default: false
                    description: |-
                      While true, the feature level does not rise, so that you can go back to the older program. Default false.

                      Calls that need a higher level are refused. A level that has risen never falls.
                    type: boolean
                  paused:
                    default: false
                    description: |-
                      While true, the operator changes nothing but status, the label of the primary's pod and certificates. Default false.

                      The members serve. `Ready` is false while something waits for the end of the pause. Tenants of the cluster wait too (`Accepted=Unknown, reason=ClusterPaused`): none is placed, changed, released or destroyed. One exception: the KvCluster still gives up volumes that must stay (`whenDeleted: Retain`).
                    type: boolean
                  restartedAt:
                    description: |-
                      A moment: members that were started before it are restarted, one at a time, the primary last. What `kubectl rollout restart` does for a Deployment.

                      One that is still to come asks for nothing until then.
                    format: date-time
                    type: string
                  trustRotatedAt:
                    description: |-
                      A moment: a certificate authority that was made before it is replaced, without a restart.

                      One that is still to come asks for nothing until then.
                    format: date-time
                    type: string
                  window:
                    description: |-
                      When members may be restarted. Default: at any time.

                      It delays rollouts, never scaling or the replacement of a lost member.
                    properties:
                      duration:
                        description: How long it stays open, from 1m to 168h.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: 'maintenance.window.duration must be a duration from 1m to 168h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                          rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1m')) && n <= int(duration('168h')))
                      schedule:
                        description: 'When it opens, in cron syntax: minute, hour, day of the month, month, day of the week. `0 2 * * SAT` is 02:00 each Saturday.'
                        maxLength: 128
                        type: string
                        x-kubernetes-validations:
                        - message: 'maintenance.window.schedule must be five cron fields (minute, hour, day of the month, month, day of the week): 0 2 * * SAT'
                          rule: self.matches('^[-*/,0-9A-Za-z]+( +[-*/,0-9A-Za-z]+){4}$')
                        - message: maintenance.window.schedule must have minutes 0-59, hours 0-23, days 1-31, months 1-12 or JAN-DEC, and days of the week 0-7 or SUN-SAT, each as *, a value, a range or a list, with an optional /step
                          optionalOldSelf: true
                          rule: '!self.matches(''^[-*/,0-9A-Za-z]+( +[-*/,0-9A-Za-z]+){4}$'') || self.matches(r''(?i)^(\*|(0*[1-5]?\d)(-(0*[1-5]?\d))?)(/0*[1-9]\d*)?(,(\*|(0*[1-5]?\d)(-(0*[1-5]?\d))?)(/0*[1-9]\d*)?)* +(\*|(0*(1?\d|2[0-3]))(-(0*(1?\d|2[0-3])))?)(/0*[1-9]\d*)?(,(\*|(0*(1?\d|2[0-3]))(-(0*(1?\d|2[0-3])))?)(/0*[1-9]\d*)?)* +(\*|(0*([1-9]|[12]\d|3[01]))(-(0*([1-9]|[12]\d|3[01])))?)(/0*[1-9]\d*)?(,(\*|(0*([1-9]|[12]\d|3[01]))(-(0*([1-9]|[12]\d|3[01])))?)(/0*[1-9]\d*)?)* +(\*|(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)(-(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec))?)(/0*[1-9]\d*)?(,(\*|(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)(-(0*([1-9]|1[0-2])|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec))?)(/0*[1-9]\d*)?)* +(\*|(0*[0-7]|sun|mon|tue|wed|thu|fri|sat)(-(0*[0-7]|sun|mon|tue|wed|thu|fri|sat))?)(/0*[1-9]\d*)?(,(\*|(0*[0-7]|sun|mon|tue|wed|thu|fri|sat)(-(0*[0-7]|sun|mon|tue|wed|thu|fri|sat))?)(/0*[1-9]\d*)?)*$'') || (oldSelf.hasValue() && oldSelf.value() == self)'
                        - message: 'maintenance.window.schedule never opens, because its months do not have that day: choose a date that exists'
                          optionalOldSelf: true
                          rule: '!self.matches(r''(?i)^\S+ +\S+ +(3[01]([-,]3[01])* +(0?2|feb)|31 +(0?[2469]|11|feb|apr|jun|sep|nov)(,(0?[2469]|11|feb|apr|jun|sep|nov))*) +\*'') || (oldSelf.hasValue() && oldSelf.value() == self)'
                      timeZone:
                        description: The IANA time zone of the schedule, such as Europe/Berlin. Default UTC.
                        maxLength: 64
                        type: string
                    required:
                    - duration
                    - schedule
                    type: object
                type: object
              monitoring:
                description: How the members' metrics are collected.
                properties:
                  podMonitor:
                    default: false
                    description: |-
                      Whether a PodMonitor is made, which needs the Prometheus Operator. Default false.

                      A Prometheus in another namespace must be named in `networkPolicy.metricsFrom`.
                    type: boolean
                type: object
              networkPolicy:
                default:
                  enabled: true
                description: Who may connect to the members, where the network enforces NetworkPolicies.
                properties:
                  dataFrom:
                    description: 'Who may connect to the data port, as `from` in a NetworkPolicy. Default: the namespaces that may hold Tenants, or any address when `service.type` is not ClusterIP.'
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                  enabled:
                    default: true
                    description: |-
                      Whether a NetworkPolicy is made. Default true.

                      It opens the peer and admin ports to members and the operator alone, and lets members connect only to each other, to DNS and to the collector of `otlp`.
                    type: boolean
                  metricsFrom:
                    description: 'Who may connect to the metrics port, as `from` in a NetworkPolicy. Default: the cluster''s namespace.'
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                  otlpTo:
                    description: 'Where members may connect on the port of `otlp.endpoint`, as `to` in a NetworkPolicy. Default: any address.'
                    items:
                      description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                      properties:
                        ipBlock:
                          description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                          properties:
                            cidr:
                              description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                              type: string
                            except:
                              description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          description: |-
                            namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                            If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        podSelector:
                          description: |-
                            podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                            If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                      type: object
                    maxItems: 64
                    type: array
                type: object
              nodeSelector:
                additionalProperties:
                  type: string
                description: 'Labels that a node must have for a member to run on it, beside `kubernetes.io/os: linux`. Default: none.'
                type: object
              otlp:
                description: |-
                  An OpenTelemetry collector that members send their metrics and the spans of sampled requests to. Default: none.

                  A change restarts the members one by one. A change to the content of its Secrets does not.
                properties:
                  caSecretName:
                    description: A Secret in the cluster's namespace whose key `ca.crt` holds the authorities to trust, as PEM. Required with https.
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: 'otlp.caSecretName must be the name of a Secret: lower-case letters, digits, `-` and `.`'
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  endpoint:
                    description: 'The base URL for OTLP over HTTP, with its port: `http://collector.monitoring:4318`. Required.'
                    maxLength: 512
                    type: string
                    x-kubernetes-validations:
                    - message: 'otlp.endpoint must be an http or https URL with a port, and without /v1/traces or /v1/metrics: http://collector.monitoring:4318'
                      rule: self.matches(r'^https?://([-.\w]+|\[[:.0-9a-fA-F]+\]):[1-9]\d{0,4}(/[-.\w/~%]*)?$') && isURL(self) && int(url(self).getPort()) <= 65535 && !self.matches('/v1/(traces|metrics)/*$')
                  headersSecretName:
                    description: 'A Secret in the cluster''s namespace whose key `headers` holds headers to send, one `Name: value` per line. Default: none.'
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: 'otlp.headersSecretName must be the name of a Secret: lower-case letters, digits, `-` and `.`'
                      rule: self.matches(r'^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                required:
                - endpoint
                type: object
                x-kubernetes-validations:
                - fieldPath: .caSecretName
                  message: otlp.caSecretName is required with an https endpoint, because the image trusts no authority, and has no meaning with http
                  rule: self.endpoint.startsWith('https:') == has(self.caSecretName)
              podAnnotations:
                additionalProperties:
                  type: string
                description: 'Annotations added to the members'' pods. Default: none.'
                maxProperties: 32
                type: object
                x-kubernetes-validations:
                - message: 'podAnnotations may not set kvfleet.dev/ annotations: the operator keeps its own there, so choose another prefix'
                  rule: self.all(key, !key.startsWith('kvfleet.dev/'))
              podLabels:
                additionalProperties:
                  type: string
                description: 'Labels added to the members'' pods. Default: none.'
                maxProperties: 32
                type: object
                x-kubernetes-validations:
                - message: 'podLabels may not set kvfleet.dev/ or app.kubernetes.io/ labels: the operator finds its pods by them, so choose another prefix'
                  rule: self.all(key, !key.startsWith('kvfleet.dev/') && !key.startsWith('app.kubernetes.io/'))
              podSecurityContext:
                description: |-
                  The security context of the members' pods, as in a Pod. Default: user, group and fsGroup 65532.

                  When it is set, a pod has only the ids that it names: `{}` leaves them to the platform, as OpenShift demands. `runAsNonRoot` stays true, and the seccomp profile is RuntimeDefault unless another is named.
                properties:
                  appArmorProfile:
                    description: appArmorProfile is the AppArmor options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                        type: string
                      type:
                        description: 'type indicates which kind of AppArmor profile will be applied. Valid options are:   Localhost - a profile pre-loaded on the node.   RuntimeDefault - the container runtime''s default profile.   Unconfined - no AppArmor enforcement.'
                        type: string
                    required:
                    - type
                    type: object
                  fsGroup:
                    description: |-
                      A special supplemental group that applies to all containers in a pod. Some volume types allow the Kubelet to change the ownership of that volume to be owned by the pod:

                      1. The owning GID will be the FSGroup 2. The setgid bit is set (new files created in the volume will be owned by FSGroup) 3. The permission bits are OR'd with rw-rw----

                      If unset, the Kubelet will not modify the ownership and permissions of any volume. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  fsGroupChangePolicy:
                    description: 'fsGroupChangePolicy defines behavior of changing ownership and permission of the volume before being exposed inside Pod. This field will only apply to volume types which support fsGroup based ownership(and permissions). It will have no effect on ephemeral volume types such as: secret, configmaps and emptydir. Valid values are "OnRootMismatch" and "Always". If not specified, "Always" is used. Note that this field cannot be set when spec.os.name is windows.'
                    type: string
                  runAsGroup:
                    description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  runAsNonRoot:
                    description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                    type: boolean
                  runAsUser:
                    description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  seLinuxChangePolicy:
                    description: |-
                      seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod. It has no effect on nodes that do not support SELinux or to volumes does not support SELinux. Valid values are "MountOption" and "Recursive".

                      "Recursive" means relabeling of all files on all Pod volumes by the container runtime. This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.

                      "MountOption" mounts all eligible Pod volumes with `-o context` mount option. This requires all Pods that share the same volume to use the same SELinux label. It is not possible to share the same volume among privileged and unprivileged Pods. Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their CSIDriver instance. Other volumes are always re-labelled recursively. "MountOption" value is allowed only when SELinuxMount feature gate is enabled.

                      If not specified and SELinuxMount feature gate is enabled, "MountOption" is used. If not specified and SELinuxMount feature gate is disabled, "MountOption" is used for ReadWriteOncePod volumes and "Recursive" for all other volumes.

                      This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.

                      All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state. Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  seLinuxOptions:
                    description: The SELinux context to be applied to all containers. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      level:
                        description: Level is SELinux level label that applies to the container.
                        type: string
                      role:
                        description: Role is a SELinux role label that applies to the container.
                        type: string
                      type:
                        description: Type is a SELinux type label that applies to the container.
                        type: string
                      user:
                        description: User is a SELinux user label that applies to the container.
                        type: string
                    type: object
                  seccompProfile:
                    description: The seccomp options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                        type: string
                      type:
                        description: |-
                          type indicates which kind of seccomp profile will be applied. Valid options are:

                          Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                        type: string
                    required:
                    - type
                    type: object
                  supplementalGroups:
                    description: A list of groups applied to the first process run in each container, in addition to the container's primary GID and fsGroup (if specified).  If the SupplementalGroupsPolicy feature is enabled, the supplementalGroupsPolicy field determines whether these are in addition to or instead of any group memberships defined in the container image. If unspecified, no additional groups are added, though group memberships defined in the container image may still be used, depending on the supplementalGroupsPolicy field. Note that this field cannot be set when spec.os.name is windows.
                    items:
                      format: int64
                      type: integer
                    type: array
                  supplementalGroupsPolicy:
                    description: Defines how supplemental groups of the first container processes are calculated. Valid values are "Merge" and "Strict". If not specified, "Merge" is used. (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be enabled and the container runtime must implement support for this feature. Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  sysctls:
                    description: Sysctls hold a list of namespaced sysctls used for the pod. Pods with unsupported sysctls (by the container runtime) might fail to launch. Note that this field cannot be set when spec.os.name is windows.
                    items:
                      description: Sysctl defines a kernel parameter to be set
                      properties:
                        name:
                          description: Name of a property to set
                          type: string
                        value:
                          description: Value of a property to set
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    type: array
                  windowsOptions:
                    description: The Windows specific settings applied to all containers. If unspecified, the options within a container's SecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                    properties:
                      gmsaCredentialSpec:
                        description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                        type: string
                      gmsaCredentialSpecName:
                        description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                        type: string
                      hostProcess:
                        description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                        type: boolean
                      runAsUserName:
                        description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                        type: string
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'podSecurityContext may not run members as root: give a runAsUser above 0 or none, and leave runAsNonRoot out'
                  rule: (!has(self.runAsNonRoot) || self.runAsNonRoot) && (!has(self.runAsUser) || self.runAsUser > 0)
              priorityClassName:
                description: 'The PriorityClass of the members'' pods. Default: the namespace''s own.'
                maxLength: 253
                minLength: 1
                type: string
              rebuild:
                description: |-
                  Rebuilds a shard whose quorum is permanently lost from its most advanced survivor. Acknowledged writes that the survivor lacks are lost. Default: none.

                  It is obeyed once, and only if it is set while `Available` is false. Left in the manifest it does nothing. `status.shards[].rebuild` shows the result.
                properties:
                  acknowledgeDataLoss:
                    description: The value of `status.clusterId`. It confirms that writes which no survivor has are given up.
                    maxLength: 64
                    minLength: 1
                    type: string
                  shard:
                    default: 0
                    description: The shard that has lost its quorum. Default 0.
                    format: int64
                    minimum: 0
                    type: integer
                  survivors:
                    description: The pods that still hold data. All must answer; the one with the most advanced log is kept.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 7
                    minItems: 1
                    type: array
                required:
                - acknowledgeDataLoss
                - survivors
                type: object
              replicas:
                default: 3
                description: |-
                  How many members each shard has: 1, 3, 5 or 7. Default 3.

                  Writes need a majority of them, so 3 members survive the loss of one, and 5 the loss of two. Members are added and removed one at a time. The volumes of removed members stay, unless `storage.retention.whenScaled` is Delete.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: 'replicas must be 1, 3, 5 or 7: to stop all members and keep the data, set maintenance.hibernated to true'
                  rule: self >= 1
                - message: 'replicas must be 1, 3, 5 or 7: for more capacity, raise shards'
                  rule: self <= 7
                - message: 'replicas must be 1, 3, 5 or 7: an even number needs a larger majority and survives no more failures'
                  rule: self < 1 || self > 7 || self % 2 == 1
              replication:
                default:
                  compressAbove: 4Ki
                  electionTimeout: 900ms
                  heartbeatInterval: 75ms
                  maxBatch: 4096
                description: |-
                  Timing and batching of the replication between members.

                  A change restarts the members, one at a time.
                properties:
                  compressAbove:
                    default: 4Ki
                    description: |-
                      Messages between members of this size or more are compressed, from 0 (none) to 32Mi. Default 4Ki.

                      This saves network and costs processor time. A message that would not become smaller is sent as it is.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'replication.compressAbove must be a whole number of bytes from 0 to 32Mi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                      rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''32Mi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''32Mi'')) <= 0)'
                  electionTimeout:
                    default: 900ms
                    description: |-
                      How long members wait without a heartbeat before one stands for election, from 100ms to 60s. Default 900ms.

                      It must be at least six heartbeats. A shorter time means faster failover, and more needless elections on a slow network.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'replication.electionTimeout must be a duration from 100ms to 60s, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('100ms')) && n <= int(duration('60s')))
                  heartbeatInterval:
                    default: 75ms
                    description: How often the leader sends a heartbeat to the other members, from 10ms to 10s. Default 75ms.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'replication.heartbeatInterval must be a duration from 10ms to 10s, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('10ms')) && n <= int(duration('10s')))
                  maxBatch:
                    default: 4096
                    description: |-
                      How many log entries travel to another member in one message, from 1 to 65536. Default 4096.

                      As many are written to the disk at once. No message has more than 1024 entries, whatever is set.
                    format: int64
                    maximum: 65536
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - fieldPath: .electionTimeout
                  message: 'replication.electionTimeout must be at least six heartbeats, or members would stand for election whenever one is late: raise electionTimeout or lower heartbeatInterval'
                  rule: '!self.heartbeatInterval.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || !self.electionTimeout.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || (168 * int(duration(''0'' + self.electionTimeout.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.electionTimeout.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.electionTimeout.find(''([0-9.]+(ms|s|m|h))*$'')))) >= 6 * (168 * int(duration(''0'' + self.heartbeatInterval.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.heartbeatInterval.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.heartbeatInterval.find(''([0-9.]+(ms|s|m|h))*$''))))'
              resources:
                description: 'Processor and memory that each member asks for. Default: requests of 20m and 64Mi, and no limit.'
                properties:
                  limits:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    description: 'What a member may use at most, such as `memory: 1Gi`. Default: no bound.'
                    maxProperties: 16
                    type: object
                    x-kubernetes-validations:
                    - message: 'resources.limits must hold quantities: write memory as 512Mi or 1Gi (not 1GB), and cpu as 500m or 2'
                      optionalOldSelf: true
                      rule: self.all(name, type(self[name]) == int || isQuantity(self[name])) || (oldSelf.hasValue() && oldSelf.value() == self)
                    - message: 'resources.limits names an unknown resource: write cpu, memory or ephemeral-storage; the volume''s size is storage.size'
                      optionalOldSelf: true
                      rule: self.all(name, name in ['cpu', 'memory', 'ephemeral-storage'] || name.startsWith('hugepages-') || name.contains('/')) || (oldSelf.hasValue() && oldSelf.value() == self)
                    - message: 'resources.limits.memory must be at least 8Mi: write a size such as 512Mi, because 512m means 0.512 bytes and 512 means 512 bytes'
                      optionalOldSelf: true
                      rule: '!(''memory'' in self) || !isQuantity(string(self[''memory''])) || [quantity(string(self[''memory'']))].all(amount, amount.compareTo(quantity(''8Mi'')) >= 0 || amount.compareTo(quantity(''0'')) == 0) || (oldSelf.hasValue() && ''memory'' in oldSelf.value() && oldSelf.value()[''memory''] == self[''memory''])'
                    - message: 'resources.limits.ephemeral-storage must be at least 8Mi: write a size such as 512Mi, because 512m means 0.512 bytes and 512 means 512 bytes'
                      optionalOldSelf: true
                      rule: '!(''ephemeral-storage'' in self) || !isQuantity(string(self[''ephemeral-storage''])) || [quantity(string(self[''ephemeral-storage'']))].all(amount, amount.compareTo(quantity(''8Mi'')) >= 0 || amount.compareTo(quantity(''0'')) == 0) || (oldSelf.hasValue() && ''ephemeral-storage'' in oldSelf.value() && oldSelf.value()[''ephemeral-storage''] == self[''ephemeral-storage''])'
                    - message: 'resources.limits.cpu must be from 0 to 4096 cores: write 500m for half a core, because 500M means 500 million cores'
                      optionalOldSelf: true
                      rule: '!(''cpu'' in self) || !isQuantity(string(self[''cpu''])) || [quantity(string(self[''cpu'']))].all(amount, amount.compareTo(quantity(''0'')) >= 0 && amount.compareTo(quantity(''4096'')) <= 0) || (oldSelf.hasValue() && ''cpu'' in oldSelf.value() && oldSelf.value()[''cpu''] == self[''cpu''])'
                  requests:
                    additionalProperties:
                      x-kubernetes-int-or-string: true
                    description: 'What a member is guaranteed, such as `cpu: 500m` and `memory: 512Mi`. Default: the limit, or without one 20m and 64Mi.'
                    maxProperties: 16
                    type: object
                    x-kubernetes-validations:
                    - message: 'resources.requests must hold quantities: write memory as 512Mi or 1Gi (not 1GB), and cpu as 500m or 2'
                      optionalOldSelf: true
                      rule: self.all(name, type(self[name]) == int || isQuantity(self[name])) || (oldSelf.hasValue() && oldSelf.value() == self)
                    - message: 'resources.requests names an unknown resource: write cpu, memory or ephemeral-storage; the volume''s size is storage.size'
                      optionalOldSelf: true
                      rule: self.all(name, name in ['cpu', 'memory', 'ephemeral-storage'] || name.startsWith('hugepages-') || name.contains('/')) || (oldSelf.hasValue() && oldSelf.value() == self)
                    - message: 'resources.requests.memory must be at least 1Mi: write a size such as 512Mi, because 512m means 0.512 bytes and 512 means 512 bytes'
                      optionalOldSelf: true
                      rule: '!(''memory'' in self) || !isQuantity(string(self[''memory''])) || [quantity(string(self[''memory'']))].all(amount, amount.compareTo(quantity(''1Mi'')) >= 0 || amount.compareTo(quantity(''0'')) == 0) || (oldSelf.hasValue() && ''memory'' in oldSelf.value() && oldSelf.value()[''memory''] == self[''memory''])'
                    - message: 'resources.requests.ephemeral-storage must be at least 1Mi: write a size such as 512Mi, because 512m means 0.512 bytes and 512 means 512 bytes'
                      optionalOldSelf: true
                      rule: '!(''ephemeral-storage'' in self) || !isQuantity(string(self[''ephemeral-storage''])) || [quantity(string(self[''ephemeral-storage'']))].all(amount, amount.compareTo(quantity(''1Mi'')) >= 0 || amount.compareTo(quantity(''0'')) == 0) || (oldSelf.hasValue() && ''ephemeral-storage'' in oldSelf.value() && oldSelf.value()[''ephemeral-storage''] == self[''ephemeral-storage''])'
                    - message: 'resources.requests.cpu must be from 0 to 4096 cores: write 500m for half a core, because 500M means 500 million cores'
                      optionalOldSelf: true
                      rule: '!(''cpu'' in self) || !isQuantity(string(self[''cpu''])) || [quantity(string(self[''cpu'']))].all(amount, amount.compareTo(quantity(''0'')) >= 0 && amount.compareTo(quantity(''4096'')) <= 0) || (oldSelf.hasValue() && ''cpu'' in oldSelf.value() && oldSelf.value()[''cpu''] == self[''cpu''])'
                type: object
                x-kubernetes-validations:
                - message: 'resources.requests.cpu is above resources.limits.cpu: lower the request, or raise the limit'
                  optionalOldSelf: true
                  rule: '!has(self.requests) || !has(self.limits) || !(''cpu'' in self.requests) || !(''cpu'' in self.limits) || !isQuantity(string(self.requests[''cpu''])) || !isQuantity(string(self.limits[''cpu''])) || quantity(string(self.requests[''cpu''])).compareTo(quantity(string(self.limits[''cpu'']))) <= 0 || (oldSelf.hasValue() && oldSelf.value() == self)'
                - message: 'resources.requests.memory is above resources.limits.memory: lower the request, or raise the limit'
                  optionalOldSelf: true
                  rule: '!has(self.requests) || !has(self.limits) || !(''memory'' in self.requests) || !(''memory'' in self.limits) || !isQuantity(string(self.requests[''memory''])) || !isQuantity(string(self.limits[''memory''])) || quantity(string(self.requests[''memory''])).compareTo(quantity(string(self.limits[''memory'']))) <= 0 || (oldSelf.hasValue() && oldSelf.value() == self)'
                - message: 'resources.requests.ephemeral-storage is above resources.limits.ephemeral-storage: lower the request, or raise the limit'
                  optionalOldSelf: true
                  rule: '!has(self.requests) || !has(self.limits) || !(''ephemeral-storage'' in self.requests) || !(''ephemeral-storage'' in self.limits) || !isQuantity(string(self.requests[''ephemeral-storage''])) || !isQuantity(string(self.limits[''ephemeral-storage''])) || quantity(string(self.requests[''ephemeral-storage''])).compareTo(quantity(string(self.limits[''ephemeral-storage'']))) <= 0 || (oldSelf.hasValue() && oldSelf.value() == self)'
              service:
                default:
                  type: ClusterIP
                description: The Service that clients use. It carries the cluster's name.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    description: 'Annotations of the Service, such as those that a load balancer reads. Default: none.'
                    maxProperties: 64
                    type: object
                  externalTrafficPolicy:
                    description: Local keeps the address of a client from outside, Cluster lets every node take its traffic. Default Cluster.
                    enum:
                    - Cluster
                    - Local
                    type: string
                  ipFamilies:
                    description: 'The IP families of these Services, in order. Delete both Services after a change of the first. Default: those of the Kubernetes cluster.'
                    items:
                      description: A version of the Internet Protocol.
                      enum:
                      - IPv4
                      - IPv6
                      type: string
                    maxItems: 2
                    type: array
                  ipFamilyPolicy:
                    description: Whether the Service, and that of the primary, have addresses of one IP family or of both. Default SingleStack.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    type: string
                  labels:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: 'Labels of the Service. Default: none.'
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - message: 'service.labels has a malformed key: write at most 63 letters, digits, `-`, `_` and `.`, optionally after a domain and `/`'
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    - message: 'service.labels has a malformed value: write letters, digits, `-`, `_` and `.`, beginning and ending with a letter or digit'
                      rule: self.all(key, self[key].matches('^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$'))
                    - message: 'service.labels may not set kvfleet.dev/ labels, those of a StatefulSet, or app.kubernetes.io/name, instance and managed-by: objects are found by them, so choose other keys'
                      rule: self.all(key, !key.startsWith('kvfleet.dev/') && !(key in ['app.kubernetes.io/name', 'app.kubernetes.io/instance', 'app.kubernetes.io/managed-by', 'controller-revision-hash', 'statefulset.kubernetes.io/pod-name', 'apps.kubernetes.io/pod-index']))
                  loadBalancerClass:
                    description: 'Which implementation makes the load balancer. Fixed while the type is LoadBalancer. Default: the provider''s.'
                    maxLength: 317
                    minLength: 1
                    type: string
                  loadBalancerSourceRanges:
                    description: 'The networks that the load balancer lets in, such as `10.0.0.0/8`. Default: all.'
                    items:
                      maxLength: 49
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - message: 'service.loadBalancerSourceRanges must hold networks in CIDR notation: write 10.0.0.0/8, or 192.0.2.1/32 for one address'
                      rule: self.all(range, range.matches('^[0-9a-fA-F:.]+/[0-9]{1,3}$'))
                  type:
                    default: ClusterIP
                    description: 'How the Service is reached: ClusterIP from inside the Kubernetes cluster only, NodePort on every node, LoadBalancer through the provider''s balancer. Default ClusterIP.'
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: 'service.loadBalancerClass and loadBalancerSourceRanges need a load balancer: set service.type to LoadBalancer, or leave them out'
                  rule: self.type == 'LoadBalancer' || (!has(self.loadBalancerClass) && (!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0))
                - message: 'service.externalTrafficPolicy needs traffic from outside: set service.type to NodePort or LoadBalancer, or leave it out'
                  rule: self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)
                - message: 'service.ipFamilies has two entries: name each family once, and set service.ipFamilyPolicy to PreferDualStack or RequireDualStack'
                  rule: '!has(self.ipFamilies) || size(self.ipFamilies) < 2 || (self.ipFamilies[0] != self.ipFamilies[1] && has(self.ipFamilyPolicy) && self.ipFamilyPolicy != ''SingleStack'')'
                - message: 'service.loadBalancerClass cannot change while there is a load balancer: set service.type to ClusterIP first'
                  reason: FieldValueForbidden
                  rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass))
              serviceAccountName:
                description: |-
                  The ServiceAccount of the members' pods, which must exist. Default: one named like the cluster, made by the operator.

                  Members never talk to the API server.
                maxLength: 253
                minLength: 1
                type: string
              shards:
                default: 1
                description: |-
                  How many shards the tenants are spread over: 1 to 16. It may grow, and never shrink. Default 1.

                  Each shard is a StatefulSet and a Raft group. A tenant lives on one shard and stays there; every pod answers for every tenant.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: 'shards must be between 1 and 16: for more, make another KvCluster'
                  rule: self >= 1 && self <= 16
                - message: 'shards cannot shrink, because tenants stay on their shard: keep the number, or export the tenants into a smaller KvCluster'
                  reason: FieldValueForbidden
                  rule: self >= oldSelf
              spread:
                default: Preferred
                description: |-
                  Whether the members of a shard run on different nodes where possible (Preferred) or always (Required). Default Preferred.

                  With Required, a member for which no node is left stays Pending. Either way members are spread over zones where possible; `topologySpreadConstraints` can require that too.
                enum:
                - Preferred
                - Required
                type: string
              storage:
                description: Where members keep their data.
                properties:
                  autoGrow:
                    description: 'Expands the volumes of a shard when one of them fills up. The StorageClass must allow volume expansion. Default: off.'
                    properties:
                      atPercent:
                        default: 80
                        description: How full a volume is when it is expanded, in percent, from 10 to 90. The member's reserve counts as used. Default 80.
                        format: int64
                        maximum: 90
                        minimum: 10
                        type: integer
                      byPercent:
                        default: 20
                        description: How much is added each time, in percent of the volume's file system, from 15 to 400. Default 20.
                        format: int64
                        maximum: 400
                        minimum: 15
                        type: integer
                      max:
                        description: 'The size at which it stops: a quantity, at least `storage.size`. Required.'
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'storage.autoGrow.max must be a whole number of bytes from 64Mi to 1Pi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                          rule: 'type(self) == int ? int(self) >= quantity(''64Mi'').asInteger() && int(self) <= quantity(''1Pi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''64Mi'')) >= 0 && q.compareTo(quantity(''1Pi'')) <= 0)'
                    required:
                    - max
                    type: object
                  engine:
                    default: file
                    description: |-
                      Where data is kept: `file`, a volume for each member, or `memory`, which is lost with the member's pod. It cannot change. Default file.

                      With `memory` a member whose pod is deleted comes back empty and gets its data from the others. When all pods go at once, the data is lost: the cluster begins again, empty, with a Warning event `DataLost`.
                    enum:
                    - file
                    - memory
                    type: string
                    x-kubernetes-validations:
                    - message: 'storage.engine may not change: create another cluster with the engine you want'
                      reason: FieldValueForbidden
                      rule: self == oldSelf
                  retention:
                    default:
                      whenDeleted: Retain
                      whenScaled: Retain
                    description: What becomes of the volumes.
                    properties:
                      whenDeleted:
                        default: Retain
                        description: |-
                          What happens to the volumes when the KvCluster is deleted. Default Retain.

                          Retain keeps them, and a new KvCluster of the same name finds its data again. Delete destroys them.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      whenScaled:
                        default: Retain
                        description: |-
                          What happens to the volume of a member that has left because `replicas` was lowered: Retain or Delete. Default Retain.

                          Delete removes it only after the member has left its group, and while all remaining members are caught up.
                        enum:
                        - Retain
                        - Delete
                        type: string
                    type: object
                  size:
                    description: |-
                      The size of each member's volume, at least 64Mi: a quantity such as `10Gi`. Required.

                      A larger size expands the volumes while the members run. It cannot shrink, except back to `status.volumeSize` after an expansion that did not happen. With `engine: memory` it cannot change, is at least 1Gi and counts as memory of the pod: where `resources` name no memory, the pod requests the size and 512Mi.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'storage.size must be a whole number of bytes from 64Mi to 1Pi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                      rule: 'type(self) == int ? int(self) >= quantity(''64Mi'').asInteger() && int(self) <= quantity(''1Pi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''64Mi'')) >= 0 && q.compareTo(quantity(''1Pi'')) <= 0)'
                  storageClassName:
                    description: 'The StorageClass of the volumes. It cannot change, not even from unset to set. Default: the Kubernetes cluster''s default class.'
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - size
                type: object
                x-kubernetes-validations:
                - fieldPath: .storageClassName
                  message: 'storage.storageClassName may not change, appear or disappear: volumes cannot move to another class, so create another cluster'
                  reason: FieldValueForbidden
                  rule: has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)
                - fieldPath: .storageClassName
                  message: 'storage.storageClassName has no meaning with storage.engine memory, which uses no volumes: leave it out'
                  rule: self.engine != 'memory' || !has(self.storageClassName)
                - fieldPath: .retention
                  message: 'storage.retention has no meaning with storage.engine memory, whose data always goes with the pods: leave it out'
                  rule: self.engine != 'memory' || self.retention.whenDeleted != 'Delete'
                - fieldPath: .size
                  message: 'storage.size must be at least 1Gi with storage.engine memory: the log, the journal and the reserve take about 300Mi of it'
                  rule: self.engine != 'memory' || !isQuantity(string(self.size)) || quantity(string(self.size)).compareTo(quantity('1Gi')) >= 0
                - fieldPath: .size
                  message: 'storage.size may not grow with storage.engine memory: set it back, or create another cluster of the size you want'
                  rule: self.engine != 'memory' || quantity(string(self.size)).compareTo(quantity(string(oldSelf.size))) <= 0
                - fieldPath: .autoGrow
                  message: 'storage.autoGrow has no meaning with storage.engine memory, which uses no volumes: leave it out'
                  rule: self.engine != 'memory' || !has(self.autoGrow)
                - fieldPath: .autoGrow.max
                  message: 'storage.autoGrow.max must be at least storage.size: raise it, or leave storage.autoGrow out'
                  rule: '!has(self.autoGrow) || !isQuantity(string(self.size)) || !isQuantity(string(self.autoGrow.max)) || quantity(string(self.autoGrow.max)).compareTo(quantity(string(self.size))) >= 0'
              tenancy:
                description: Which namespaces may hold Tenants of this cluster, and their defaults and upper limits.
                properties:
                  allowedNamespaces:
                    description: |-
                      Which other namespaces may hold Tenants of this cluster. Its own namespace always may. Default: no other.

                      The Tenants of a namespace that is no longer allowed are suspended. Their data is kept.
                    properties:
                      from:
                        default: Same
                        description: 'Same: no other namespace. All: every namespace. Selector: those whose labels match `selector`. Default Same.'
                        enum:
                        - Same
                        - All
                        - Selector
                        type: string
                      selector:
                        description: |-
                          The labels of the allowed namespaces, with `from: Selector`. An empty selector matches every namespace.

                          An operator that is installed with `watchNamespaces` cannot read these labels, and refuses `from: Selector`.
                        properties:
                          matchExpressions:
                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                            items:
                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                              properties:
                                key:
                                  description: key is the label key that the selector applies to.
                                  type: string
                                operator:
                                  description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                  type: string
                                values:
                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                  items:
                                    type: string
                                  type: array
                              required:
                              - key
                              - operator
                              type: object
                            type: array
                          matchLabels:
                            additionalProperties:
                              type: string
                            description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                            type: object
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .selector
                      message: 'tenancy.allowedNamespaces.selector is required with from: Selector: name the labels of the namespaces, or use from: All'
                      rule: self.from != 'Selector' || has(self.selector)
                    - fieldPath: .selector
                      message: 'tenancy.allowedNamespaces.selector restricts nothing with from: All: use from: Selector, or remove the selector'
                      rule: self.from != 'All' || !has(self.selector) || !(has(self.selector.matchLabels) || has(self.selector.matchExpressions))
                    - fieldPath: .selector
                      message: 'tenancy.allowedNamespaces.selector.matchExpressions: use the operator In or NotIn with values, Exists or DoesNotExist without'
                      rule: '!has(self.selector) || !has(self.selector.matchExpressions) || self.selector.matchExpressions.all(e, has(e.values) && size(e.values) > 0 ? e.operator == ''In'' || e.operator == ''NotIn'' : e.operator == ''Exists'' || e.operator == ''DoesNotExist'')'
                  ceilings:
                    description: |-
                      The highest values that a Tenant may ask for.

                      A Tenant that asks for more gets `Accepted=False, reason=ExceedsCeiling`. Its last accepted configuration stays in force.
                    properties:
                      limits:
                        description: Limits of single records and batches.
                        properties:
                          maxBatchOperations:
                            description: 'The most operations of one batch, and conditions and operations of one transaction, from 1 to 10000. Default: the cluster''s, or else 1000.'
                            format: int64
                            maximum: 10000
                            minimum: 1
                            type: integer
                          maxBatchSize:
                            description: 'The most bytes that the values of one batch may have together, from 0 to 16Mi: a quantity such as `8Mi`. Default: the cluster''s, or else 4Mi.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'limits.maxBatchSize must be a whole number of bytes from 0 to 16Mi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''16Mi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''16Mi'')) <= 0)'
                          maxFeeds:
                            description: 'How many requests for changes (`GET /changes`) may be open at each member, from 1 to 1000. Default: the cluster''s, or else 100.'
                            format: int64
                            maximum: 1000
                            minimum: 1
                            type: integer
                          maxKeyLength:
                            description: |-
                              The longest key in characters (Unicode scalar values), from 1 to 2048. Default: the cluster's, or else 512.

                              A key is never longer than 2048 bytes of UTF-8.
                            format: int64
                            maximum: 2048
                            minimum: 1
                            type: integer
                          maxListLength:
                            description: 'The most elements of a list, from 1 to 100000. Their bytes are bounded by maxValueSize. Default: the cluster''s, or else 10000.'
                            format: int64
                            maximum: 100000
                            minimum: 1
                            type: integer
                          maxMetadataSize:
                            description: 'The most metadata of one record in bytes, names and values together, from 0 to 8Ki. Default: the cluster''s, or else 1Ki.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'limits.maxMetadataSize must be a whole number of bytes from 0 to 8Ki, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''8Ki'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''8Ki'')) <= 0)'
                          maxValueSize:
                            description: 'The largest value in bytes, from 0 to 8Mi: a quantity such as `16Ki`. Default: the cluster''s, or else 1Mi.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'limits.maxValueSize must be a whole number of bytes from 0 to 8Mi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''8Mi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''8Mi'')) <= 0)'
                        type: object
                      quota:
                        description: How much a tenant may store.
                        properties:
                          keys:
                            description: 'Number of keys. Default: the cluster''s, or else 1000000.'
                            format: int64
                            maximum: 1000000000000
                            minimum: 0
                            type: integer
                          storage:
                            description: 'Bytes of keys, values and metadata together: a quantity such as `1Gi`. Default: the cluster''s, or else 1Gi.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'quota.storage must be a whole number of bytes from 0 to 1Pi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''1Pi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''1Pi'')) <= 0)'
                        type: object
                      rateLimit:
                        description: How much a tenant may send.
                        properties:
                          burst:
                            description: 'How many requests may come at once after a pause, from 1 to 1000000. Default: the cluster''s, or else twice requestsPerSecond, up to 1000000.'
                            format: int64
                            maximum: 1000000
                            minimum: 1
                            type: integer
                          bytesPerSecond:
                            description: 'Bytes of request and answer bodies per second, both directions together, from 1Ki to 1Ti: a quantity such as `10Mi`. Default: the cluster''s, or else no limit.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'rateLimit.bytesPerSecond must be a whole number of bytes from 1Ki to 1Ti, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''1Ki'').asInteger() && int(self) <= quantity(''1Ti'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''1Ki'')) >= 0 && q.compareTo(quantity(''1Ti'')) <= 0)'
                          requestsPerSecond:
                            description: |-
                              Requests per second on average, through all members together, from 1 to 1000000. Default: the cluster's, or else 1000000.

                              A batch counts as one. Reads with `consistency=any` or `bounded` count on each member by themselves.
                            format: int64
                            maximum: 1000000
                            minimum: 1
                            type: integer
                        type: object
                      ttl:
                        description: When records expire.
                        properties:
                          default:
                            description: 'How long a record lives if its write sets no expiry, from 1s to 87600h (ten years). Default: the cluster''s, or else no expiry.'
                            maxLength: 32
                            type: string
                            x-kubernetes-validations:
                            - message: 'ttl.default must be a duration from 1s to 87600h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                              rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1s')) && n <= int(duration('87600h')))
                          max:
                            description: |-
                              The longest life that a write may ask for, from 1s to 87600h (ten years). Default: the cluster's, or else no limit.

                              With it, every record expires.
                            maxLength: 32
                            type: string
                            x-kubernetes-validations:
                            - message: 'ttl.max must be a duration from 1s to 87600h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                              rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1s')) && n <= int(duration('87600h')))
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .default
                          message: 'ttl.default must not be longer than ttl.max: lower the one or raise the other'
                          rule: '!has(self.default) || !has(self.max) || !self.default.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || !self.max.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || (168 * int(duration(''0'' + self.default.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.default.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.default.find(''([0-9.]+(ms|s|m|h))*$'')))) <= (168 * int(duration(''0'' + self.max.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.max.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.max.find(''([0-9.]+(ms|s|m|h))*$''))))'
                    type: object
                  defaults:
                    description: Values for the fields that a Tenant leaves out. A default above its ceiling counts as the ceiling.
                    properties:
                      limits:
                        description: Limits of single records and batches.
                        properties:
                          maxBatchOperations:
                            description: 'The most operations of one batch, and conditions and operations of one transaction, from 1 to 10000. Default: the cluster''s, or else 1000.'
                            format: int64
                            maximum: 10000
                            minimum: 1
                            type: integer
                          maxBatchSize:
                            description: 'The most bytes that the values of one batch may have together, from 0 to 16Mi: a quantity such as `8Mi`. Default: the cluster''s, or else 4Mi.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'limits.maxBatchSize must be a whole number of bytes from 0 to 16Mi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''16Mi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''16Mi'')) <= 0)'
                          maxFeeds:
                            description: 'How many requests for changes (`GET /changes`) may be open at each member, from 1 to 1000. Default: the cluster''s, or else 100.'
                            format: int64
                            maximum: 1000
                            minimum: 1
                            type: integer
                          maxKeyLength:
                            description: |-
                              The longest key in characters (Unicode scalar values), from 1 to 2048. Default: the cluster's, or else 512.

                              A key is never longer than 2048 bytes of UTF-8.
                            format: int64
                            maximum: 2048
                            minimum: 1
                            type: integer
                          maxListLength:
                            description: 'The most elements of a list, from 1 to 100000. Their bytes are bounded by maxValueSize. Default: the cluster''s, or else 10000.'
                            format: int64
                            maximum: 100000
                            minimum: 1
                            type: integer
                          maxMetadataSize:
                            description: 'The most metadata of one record in bytes, names and values together, from 0 to 8Ki. Default: the cluster''s, or else 1Ki.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'limits.maxMetadataSize must be a whole number of bytes from 0 to 8Ki, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''8Ki'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''8Ki'')) <= 0)'
                          maxValueSize:
                            description: 'The largest value in bytes, from 0 to 8Mi: a quantity such as `16Ki`. Default: the cluster''s, or else 1Mi.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'limits.maxValueSize must be a whole number of bytes from 0 to 8Mi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''8Mi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''8Mi'')) <= 0)'
                        type: object
                      quota:
                        description: How much a tenant may store.
                        properties:
                          keys:
                            description: 'Number of keys. Default: the cluster''s, or else 1000000.'
                            format: int64
                            maximum: 1000000000000
                            minimum: 0
                            type: integer
                          storage:
                            description: 'Bytes of keys, values and metadata together: a quantity such as `1Gi`. Default: the cluster''s, or else 1Gi.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'quota.storage must be a whole number of bytes from 0 to 1Pi, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''0'').asInteger() && int(self) <= quantity(''1Pi'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''0'')) >= 0 && q.compareTo(quantity(''1Pi'')) <= 0)'
                        type: object
                      rateLimit:
                        description: How much a tenant may send.
                        properties:
                          burst:
                            description: 'How many requests may come at once after a pause, from 1 to 1000000. Default: the cluster''s, or else twice requestsPerSecond, up to 1000000.'
                            format: int64
                            maximum: 1000000
                            minimum: 1
                            type: integer
                          bytesPerSecond:
                            description: 'Bytes of request and answer bodies per second, both directions together, from 1Ki to 1Ti: a quantity such as `10Mi`. Default: the cluster''s, or else no limit.'
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                            - message: 'rateLimit.bytesPerSecond must be a whole number of bytes from 1Ki to 1Ti, or a number with a unit: 65536, 64Ki, 1.5Gi'
                              rule: 'type(self) == int ? int(self) >= quantity(''1Ki'').asInteger() && int(self) <= quantity(''1Ti'').asInteger() : self.matches(r''^\d*(\.?\d+[A-k](\w|\+\d)?\d?)?$'') && isQuantity(self) && [quantity(self)].all(q, q.compareTo(quantity(''1Ki'')) >= 0 && q.compareTo(quantity(''1Ti'')) <= 0)'
                          requestsPerSecond:
                            description: |-
                              Requests per second on average, through all members together, from 1 to 1000000. Default: the cluster's, or else 1000000.

                              A batch counts as one. Reads with `consistency=any` or `bounded` count on each member by themselves.
                            format: int64
                            maximum: 1000000
                            minimum: 1
                            type: integer
                        type: object
                      ttl:
                        description: When records expire.
                        properties:
                          default:
                            description: 'How long a record lives if its write sets no expiry, from 1s to 87600h (ten years). Default: the cluster''s, or else no expiry.'
                            maxLength: 32
                            type: string
                            x-kubernetes-validations:
                            - message: 'ttl.default must be a duration from 1s to 87600h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                              rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1s')) && n <= int(duration('87600h')))
                          max:
                            description: |-
                              The longest life that a write may ask for, from 1s to 87600h (ten years). Default: the cluster's, or else no limit.

                              With it, every record expires.
                            maxLength: 32
                            type: string
                            x-kubernetes-validations:
                            - message: 'ttl.max must be a duration from 1s to 87600h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                              rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('1s')) && n <= int(duration('87600h')))
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .default
                          message: 'ttl.default must not be longer than ttl.max: lower the one or raise the other'
                          rule: '!has(self.default) || !has(self.max) || !self.default.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || !self.max.matches(r''^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$'') || (168 * int(duration(''0'' + self.default.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.default.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.default.find(''([0-9.]+(ms|s|m|h))*$'')))) <= (168 * int(duration(''0'' + self.max.find(''[0-9.]+w'').replace(''w'', '''') + ''h'')) + 24 * int(duration(''0'' + self.max.find(''[0-9.]+d'').replace(''d'', '''') + ''h'')) + int(duration(''0s'' + self.max.find(''([0-9.]+(ms|s|m|h))*$''))))'
                    type: object
                type: object
              terminationGracePeriodSeconds:
                default: 45
                description: How long a member has to hand over leadership and finish its requests before it is killed, from 10 to 3600. Default 45.
                format: int64
                maximum: 3600
                minimum: 10
                type: integer
              tolerations:
                description: 'Taints that members tolerate, as in a Pod. Default: none.'
                items:
                  description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                  properties:
                    effect:
                      description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                      type: string
                    key:
                      description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                      type: string
                    operator:
                      description: Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.
                      type: string
                    tolerationSeconds:
                      description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                      format: int64
                      type: integer
                    value:
                      description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                      type: string
                  type: object
                type: array
              topologySpreadConstraints:
                description: 'How members are spread over zones and nodes, as in a Pod. Default: evenly over zones where possible.'
                items:
                  description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                  properties:
                    labelSelector:
                      description: LabelSelector is used to find matching pods. Pods that match this label selector are counted to determine the number of pods in their corresponding topology domain.
                      properties:
                        matchExpressions:
                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                          items:
                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                            properties:
                              key:
                                description: key is the label key that the selector applies to.
                                type: string
                              operator:
                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                type: string
                              values:
                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                items:
                                  type: string
                                type: array
                            required:
                            - key
                            - operator
                            type: object
                          type: array
                        matchLabels:
                          additionalProperties:
                            type: string
                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                          type: object
                      type: object
                    matchLabelKeys:
                      description: |-
                        MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                        This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                      items:
                        type: string
                      type: array
                    maxSkew:
                      description: 'MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It''s a required field. Default value is 1 and 0 is not allowed.'
                      format: int32
                      type: integer
                    minDomains:
                      description: |-
                        MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                        For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                      format: int32
                      type: integer
                    nodeAffinityPolicy:
                      description: |-
                        NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                        If this value is nil, the behavior is equivalent to the Honor policy.
                      type: string
                    nodeTaintsPolicy:
                      description: |-
                        NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                        If this value is nil, the behavior is equivalent to the Ignore policy.
                      type: string
                    topologyKey:
                      description: TopologyKey is the key of node labels. Nodes that have a label with this key and identical values are considered to be in the same topology. We consider each <key, value> as a "bucket", and try to put balanced number of pods into each bucket. We define a domain as a particular instance of a topology. Also, we define an eligible domain as a domain whose nodes meet the requirements of nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology. And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                      type: string
                    whenUnsatisfiable:
                      description: 'WhenUnsatisfiable indicates how to deal with a pod if it doesn''t satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,   but giving higher precedence to topologies that would help reduce the   skew. A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won''t make it *more* imbalanced. It''s a required field.'
                      type: string
                  required:
                  - maxSkew
                  - topologyKey
                  - whenUnsatisfiable
                  type: object
                type: array
            required:
            - storage
            type: object
          status:
            default:
              observedGeneration: -1
            description: What the operator has observed of the cluster. It holds no figure that moves with traffic.
            properties:
              clusterId:
                description: The identity of the cluster, a UUID made once. A member of another cluster is refused.
                type: string
              conditions:
                description: Available, Progressing, Degraded and Ready; Reconciling or Stalled while it is not Ready.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endpoint:
                description: The address of the data port inside the Kubernetes cluster.
                type: string
              maintenanceWindow:
                description: Whether `maintenance.window` is open, and when it opens next. Absent without that field.
                properties:
                  nextOpening:
                    description: When the window opens next. Absent while it is open, and if it never opens, which the conditions then report.
                    format: date-time
                    type: string
                  open:
                    description: Whether members may be restarted now.
                    type: boolean
                required:
                - open
                type: object
              observedGeneration:
                description: The generation of the spec that this status describes; -1 until the operator has seen the object.
                format: int64
                type: integer
              readyMembers:
                description: 'Ready and wanted members of all shards together, for people: `2/3`.'
                type: string
              readyReplicas:
                description: How many member pods are ready, in the shard that has the fewest.
                format: int32
                type: integer
              replicas:
                description: How many member pods a shard has. Where shards differ, the number furthest from `spec.replicas`.
                format: int32
                type: integer
              selector:
                description: The label selector of the member pods, for the scale subresource.
                type: string
              shards:
                description: The shards, by index.
                items:
                  description: One Raft group.
                  properties:
                    bootstrapId:
                      description: 'The id of the member that forms the group: a decimal number.'
                      type: string
                    conditions:
                      description: The conditions of this shard alone. Only in a cluster of several shards.
                      items:
                        description: Condition contains details for one aspect of the current state of this API Resource.
                        properties:
                          lastTransitionTime:
                            description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                            format: date-time
                            type: string
                          message:
                            description: message is a human readable message indicating details about the transition. This may be an empty string.
                            type: string
                          observedGeneration:
                            description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                            format: int64
                            type: integer
                          reason:
                            description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                            type: string
                          status:
                            description: status of the condition, one of True, False, Unknown.
                            type: string
                          type:
                            description: type of condition in CamelCase or in foo.example.com/CamelCase.
                            type: string
                        required:
                        - lastTransitionTime
                        - message
                        - reason
                        - status
                        - type
                        type: object
                      type: array
                      x-kubernetes-list-map-keys:
                      - type
                      x-kubernetes-list-type: map
                    formation:
                      default: Pending
                      description: 'How far the Raft group is: Pending, Intended (its members are chosen) or Formed. A group is formed only once, unless its data was in memory and all of it is lost.'
                      enum:
                      - Pending
                      - Intended
                      - Formed
                      type: string
                    image:
                      description: The image that most of the ready members run, or ran last. A cluster that names no image keeps it.
                      type: string
                    index:
                      description: The number of the shard, from 0.
                      format: int64
                      minimum: 0
                      type: integer
                    level:
                      description: 'The feature level of the group: what its members may use. It never falls.'
                      format: int64
                      minimum: 0
                      type: integer
                    members:
                      description: The members, by pod.
                      items:
                        description: One member of a Raft group.
                        properties:
                          id:
                            description: 'Its id, made with its data: a decimal number. Absent until the member has answered.'
                            type: string
                          pod:
                            description: The pod it runs in.
                            type: string
                          ready:
                            description: Whether it serves.
                            type: boolean
                          role:
                            description: Primary, Follower or Learner. Absent while unknown.
                            enum:
                            - Primary
                            - Follower
                            - Learner
                            type: string
                          storageRoom:
                            description: How much is free on its volume above the member's reserve, in the same steps. At 0 it takes no more data.
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                          storageUsed:
                            description: |-
                              How much its volume holds, in steps of 1% of the volume's size. Absent until the member is part of a group.

                              It is updated when it has changed by 5% of the size, or by 1% above 80%.
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                          voter:
                            description: Whether it votes.
                            type: boolean
                        required:
                        - pod
                        - ready
                        - voter
                        type: object
                      type: array
                      x-kubernetes-list-map-keys:
                      - pod
                      x-kubernetes-list-type: map
                    mostPods:
                      description: The highest value of `pods` so far; absent until it falls. `whenScaled` deletes no claim beyond it.
                      format: int64
                      minimum: 0
                      type: integer
                    pods:
                      description: How many pods the StatefulSet has while the members run. A set that is scaled by hand is put back to it.
                      format: int64
                      minimum: 0
                      type: integer
                    primary:
                      description: The pod that leads the group. Absent while none is known.
                      type: string
                    rebuild:
                      description: What became of `spec.rebuild`. Absent without that field.
                      properties:
                        message:
                          description: What is happening, or why nothing is.
                          type: string
                        phase:
                          description: Accepted, Fencing, Rebuilding, Completed; or Refused or Ignored.
                          enum:
                          - Accepted
                          - Fencing
                          - Rebuilding
                          - Completed
                          - Refused
                          - Ignored
                          type: string
                        request:
                          description: The request that this is about.
                          properties:
                            acknowledgeDataLoss:
                              description: The value of `status.clusterId`. It confirms that writes which no survivor has are given up.
                              maxLength: 64
                              minLength: 1
                              type: string
                            shard:
                              default: 0
                              description: The shard that has lost its quorum. Default 0.
                              format: int64
                              minimum: 0
                              type: integer
                            survivors:
                              description: The pods that still hold data. All must answer; the one with the most advanced log is kept.
                              items:
                                maxLength: 63
                                minLength: 1
                                type: string
                              maxItems: 7
                              minItems: 1
                              type: array
                          required:
                          - acknowledgeDataLoss
                          - survivors
                          type: object
                        source:
                          description: The member that the group is rebuilt from. Absent until it is chosen.
                          properties:
                            id:
                              description: 'Its id in the old group: a decimal number.'
                              type: string
                            pod:
                              description: Its pod.
                              type: string
                            term:
                              description: The first Raft term of the new group.
                              format: int64
                              minimum: 0
                              type: integer
                          required:
                          - id
                          - pod
                          - term
                          type: object
                      required:
                      - message
                      - phase
                      - request
                      type: object
                    rollout:
                      description: The last good pod template, and how far a rolling restart has come.
                      properties:
                        images:
                          description: The last four images that all members ran, oldest first. One that cannot read the data any more is not rolled out.
                          items:
                            description: What an image's program has reported of itself.
                            properties:
                              format:
                                description: The format version of its data directories.
                                format: int64
                                minimum: 0
                                type: integer
                              highestLevel:
                                description: The highest feature level that it knows; 0 for release 0.1.0, which has none.
                                format: int64
                                minimum: 0
                                type: integer
                              image:
                                description: The image.
                                type: string
                            required:
                            - format
                            - highestLevel
                            - image
                            type: object
                          type: array
                        lastGood:
                          description: The last pod template with which all members were ready. It is put back when a newer one fails.
                          properties:
                            fields:
                              description: The fields of the spec that shape a pod and differ from their defaults, as JSON.
                              type: string
                            hash:
                              description: The annotation `kvfleet.dev/spec-hash` of its pods.
                              type: string
                            image:
                              description: The image.
                              type: string
                            pullPolicy:
                              description: The image's pull policy.
                              type: string
                          required:
                          - fields
                          - hash
                          - image
                          - pullPolicy
                          type: object
                        restarting:
                          description: The member that is being restarted.
                          properties:
                            hash:
                              description: The hash of the template that it is to return on.
                              type: string
                            pod:
                              description: The pod's name.
                              type: string
                            since:
                              description: When the restart was decided; once the old pod is gone, when that was seen.
                              format: date-time
                              type: string
                            uid:
                              description: The uid of the pod that is evicted. Absent once that pod is gone.
                              type: string
                          required:
                          - hash
                          - pod
                          - since
                          type: object
                        stuck:
                          description: Why the rollout has stopped.
                          properties:
                            cause:
                              description: What went wrong.
                              type: string
                            generation:
                              description: The generation of the spec that failed. Any later one is tried again.
                              format: int64
                              type: integer
                            hash:
                              description: The hash of the template that failed.
                              type: string
                            pod:
                              description: The pod that did not come up. Absent when the image was refused before any restart.
                              type: string
                            since:
                              description: When it stopped.
                              format: date-time
                              type: string
                          required:
                          - cause
                          - generation
                          - hash
                          - since
                          type: object
                      type: object
                    supportedLevel:
                      description: The highest feature level that all members know. Absent unless a member knows more than `level`.
                      format: int64
                      minimum: 0
                      type: integer
                    tenants:
                      description: How many tenants are placed on it. Only in a cluster of several shards.
                      format: int64
                      minimum: 0
                      type: integer
                    term:
                      description: The Raft term that was last seen.
                      format: int64
                      minimum: 0
                      type: integer
                  required:
                  - index
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - index
                x-kubernetes-list-type: map
              tenants:
                description: How many tenants are placed on this cluster.
                format: int64
                minimum: 0
                type: integer
              trust:
                description: The certificates of the peer and admin ports.
                properties:
                  authorityExpiresAt:
                    description: When the certificate authority expires. It is replaced after two thirds of its life.
                    format: date-time
                    type: string
                  certificatesExpireAt:
                    description: When the members' or the operator's certificate expires, whichever is first. They are renewed after a third of their life.
                    format: date-time
                    type: string
                  rotation:
                    description: What a rotation of the authority is waiting for. Absent while none runs.
                    type: string
                required:
                - authorityExpiresAt
                - certificatesExpireAt
                type: object
              version:
                description: The version that every member runs. Absent while they differ.
                type: string
              volumeSize:
                description: The size of the smallest volume of the first shard. `storage.size` can be set back to it.
                maxLength: 32
                x-kubernetes-int-or-string: true
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.resources
          message: 'resources.requests.memory must be at least storage.size and 512Mi with storage.engine memory, because the data counts to the pod''s memory: raise it, or leave it out'
          rule: self.spec.storage.engine != 'memory' || !has(self.spec.resources) || !has(self.spec.resources.requests) || !('memory' in self.spec.resources.requests) || !isQuantity(string(self.spec.storage.size)) || quantity(string(self.spec.resources.requests['memory'])).compareTo(quantity(string(self.spec.storage.size)).add(quantity('512Mi'))) >= 0
        - fieldPath: .spec.resources
          message: 'resources.limits.memory must be at least storage.size and 512Mi with storage.engine memory, because the data counts to the pod''s memory: raise it, or leave it out'
          rule: self.spec.storage.engine != 'memory' || !has(self.spec.resources) || !has(self.spec.resources.limits) || !('memory' in self.spec.resources.limits) || !isQuantity(string(self.spec.storage.size)) || quantity(string(self.spec.resources.limits['memory'])).compareTo(quantity(string(self.spec.storage.size)).add(quantity('512Mi'))) >= 0
        - fieldPath: .spec.maintenance.fencedMembers
          message: 'maintenance.fencedMembers must name fewer than half of replicas, so that a majority serves: name fewer pods'
          rule: '!has(self.spec.maintenance.fencedMembers) || size(self.spec.maintenance.fencedMembers) * 2 < self.spec.replicas'
        - fieldPath: .spec.maintenance.hibernated
          message: 'maintenance.hibernated cannot be true with storage.engine memory, because the data would go with the pods: leave it out'
          rule: self.spec.storage.engine != 'memory' || !self.spec.maintenance.hibernated
        - fieldPath: .spec.rebuild.shard
          message: 'rebuild.shard must be below shards: name the index of the shard that has lost its quorum'
          rule: '!has(self.spec.rebuild) || self.spec.rebuild.shard < self.spec.shards'
        - fieldPath: .spec.storage.size
          message: 'storage.size may not shrink: a volume cannot be made smaller, so set it to the present size (status.volumeSize) or more'
          reason: FieldValueForbidden
          rule: '!isQuantity(string(self.spec.storage.size)) || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size))) >= 0 || (has(oldSelf.status) && has(oldSelf.status.volumeSize) && quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.status.volumeSize))) >= 0)'
        - message: 'metadata.name must be at most 40 characters: lower-case letters, digits and `-`, beginning with a letter and ending with a letter or digit, because the names of pods and Services are made from it'
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')
        - message: 'metadata.name may not end in -peers, -primary or -s and a number: another cluster''s Services and pods may have that name'
          rule: '!self.metadata.name.matches(''-(peers|primary|s[0-9]+)$'')'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
{{- end }}
