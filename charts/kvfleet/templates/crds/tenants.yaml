{{- if and .Values.crds.install .Values.createGlobalResources }}
# Made by crdgen from the types in crds/: `make fix` writes it, `make verify` compares it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  {{- include "kvfleet.definitionMetadata" . | nindent 2 }}
  name: tenants.kvfleet.dev
spec:
  group: kvfleet.dev
  names:
    categories:
    - kvfleet
    kind: Tenant
    plural: tenants
    shortNames:
    - kvt
    singular: tenant
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether this configuration is in force on every member
      jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - description: The KvCluster that holds the tenant
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Storage in use, in steps of 1% of the quota
      jsonPath: .status.usage.storage
      name: Used
      type: string
    - description: The storage quota in force
      jsonPath: .status.quota.storage
      name: Quota
      type: string
    - description: Keys in use, in steps of 1% of the quota
      jsonPath: .status.usage.keys
      name: Keys
      type: integer
    - description: Why the tenant is ready or not
      jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: The tenant's URL inside the Kubernetes cluster
      jsonPath: .status.endpoint
      name: Endpoint
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A namespace of keys in a KvCluster, with a quota, limits, a policy for expiry, and credentials of its own.
        properties:
          spec:
            description: The desired state of the tenant.
            properties:
              access:
                default: ReadWrite
                description: |-
                  Which requests are accepted. Default ReadWrite.

                  ReadOnly refuses every write, while records still expire. Suspended refuses everything.
                enum:
                - ReadWrite
                - ReadOnly
                - Suspended
                type: string
              clusterRef:
                description: The KvCluster that holds the tenant. It cannot change.
                properties:
                  name:
                    description: The KvCluster's name.
                    maxLength: 40
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'clusterRef.name must be the name of a KvCluster, such as prod: lower-case letters, digits and `-`; its namespace goes into clusterRef.namespace'
                      optionalOldSelf: true
                      rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') || (oldSelf.hasValue() && oldSelf.value() == self)
                  namespace:
                    description: |-
                      The KvCluster's namespace. Default: the Tenant's own.

                      A KvCluster of another namespace must allow the Tenant's in its `tenancy.allowedNamespaces`.
                    maxLength: 63
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'clusterRef.namespace must be the name of a namespace: lower-case letters, digits and `-`; leave it out for the Tenant''s own'
                      rule: self.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$')
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'clusterRef may not change: the tenant''s data would stay behind, so create another Tenant'
                  reason: FieldValueForbidden
                  rule: self == oldSelf
              credentials:
                description: The credentials that the operator writes for the tenant's users.
                properties:
                  minGeneration:
                    description: |-
                      Tokens of a lower generation are revoked at once, without overlap. Default 1.

                      After a leak, set it above `status.credentials.generation`: the Secret gets a new token. Lowering it brings no token back.
                    format: int64
                    maximum: 1000000000000
                    minimum: 1
                    type: integer
                  rotateEvery:
                    description: |-
                      How often the Secret gets a new token, from 10s to 87600h. Default: never.

                      The previous token stays valid for half of this time, at most 24h. Programs must read the Secret again within that overlap.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'credentials.rotateEvery must be a duration from 10s to 87600h, with the units w, d, h, m, s or ms, largest first: 500ms, 1.5h, 1d12h'
                      rule: self.matches(r'^(\d*\.?\d+w)?(\d*\.?\d+d)?(\d*\.?\d+(ms|s|m|h))*$') && [(168 * int(duration('0' + self.find('[0-9.]+w').replace('w', '') + 'h')) + 24 * int(duration('0' + self.find('[0-9.]+d').replace('d', '') + 'h')) + int(duration('0s' + self.find('([0-9.]+(ms|s|m|h))*$'))))].all(n, n >= int(duration('10s')) && n <= int(duration('87600h')))
                  secretName:
                    description: 'The Secret that receives the tenant''s name, endpoint and token. A Secret of another owner is left alone. Default: the Tenant''s name followed by `-kv-credentials`.'
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'credentials.secretName must be the name of a Secret: lower-case letters, digits, `-` and `.`, beginning and ending with a letter or digit'
                      rule: self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the data when the Tenant is deleted. Default Retain.

                  Retain keeps it without access, for a new Tenant of the same namespace and name. Delete destroys it before the Tenant is gone.
                enum:
                - Retain
                - Delete
                type: string
              eviction:
                default: Reject
                description: |-
                  What a write does that the quota has no room for. Default Reject.

                  Reject answers it with 403. LeastRecentlyUsed makes the tenant a cache: the write removes the records that were used least recently, as many as it needs.
                enum:
                - Reject
                - LeastRecentlyUsed
                type: string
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
                description: How much the tenant may store.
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
                description: How much the tenant may send.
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
              tenantName:
                description: |-
                  The tenant's name in URLs: a DNS label, unique in its KvCluster. It cannot change. Default: the Tenant's own name.

                  It is required if the Tenant's own name is not a DNS label.
                maxLength: 63
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: 'tenantName must be a DNS label: lower-case letters, digits and `-`, at most 63, beginning and ending with a letter or digit'
                  rule: self.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$')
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
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .tenantName
              message: 'tenantName may not change, appear or disappear: it is in the URLs of the tenant''s data, so create another Tenant'
              reason: FieldValueForbidden
              rule: has(self.tenantName) == has(oldSelf.tenantName) && (!has(self.tenantName) || self.tenantName == oldSelf.tenantName)
          status:
            default:
              observedGeneration: -1
            description: What the operator has observed of the tenant. It holds no figure that moves with traffic.
            properties:
              appliedRevision:
                description: The revision from which every member enforces this generation.
                format: int64
                minimum: 0
                type: integer
              clusterRef:
                description: The KvCluster that holds the tenant, with its namespace.
                properties:
                  name:
                    description: The KvCluster's name.
                    type: string
                  namespace:
                    description: The KvCluster's namespace.
                    type: string
                required:
                - name
                - namespace
                type: object
              conditions:
                description: Ready, Accepted and CredentialsReady; Reconciling or Stalled while it is not Ready.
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
              credentials:
                description: The token that was last written to the Secret.
                properties:
                  generation:
                    description: The token's generation. It rises with each rotation.
                    format: int64
                    minimum: 0
                    type: integer
                  previousValidUntil:
                    description: When the operator revokes the previous token. Absent when only the current token is valid.
                    format: date-time
                    type: string
                  writtenAt:
                    description: When the Secret got this token. `credentials.rotateEvery` counts from here.
                    format: date-time
                    type: string
                required:
                - generation
                - writtenAt
                type: object
              credentialsSecret:
                description: The Secret that holds the tenant's name, endpoint and token.
                type: string
              endpoint:
                description: The tenant's URL inside the Kubernetes cluster.
                type: string
              observedGeneration:
                description: The generation of the spec that this status describes; -1 until the operator has seen the object.
                format: int64
                type: integer
              predecessorUid:
                description: The uid of an earlier Tenant of this namespace and name whose tokens stay valid. It is set after a restore, or after a deletion that left the Secret.
                type: string
              quota:
                description: The quota that the cluster holds for the tenant, with defaults resolved.
                properties:
                  keys:
                    description: Number of keys.
                    format: int64
                    minimum: 0
                    type: integer
                  storage:
                    description: Bytes of keys, values and metadata.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                required:
                - keys
                - storage
                type: object
              shard:
                description: The shard that the tenant is placed on.
                format: int64
                minimum: 0
                type: integer
              tenantName:
                description: The tenant's name in URLs.
                type: string
              usage:
                description: What the tenant uses.
                properties:
                  keys:
                    description: Number of keys.
                    format: int64
                    minimum: 0
                    type: integer
                  storage:
                    description: Bytes of keys, values and metadata.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                  storagePercent:
                    description: '`storage` in percent of the quota.'
                    format: int64
                    minimum: 0
                    type: integer
                required:
                - keys
                - storage
                - storagePercent
                type: object
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must be at most 200 characters: the name of the credentials Secret is made from it'
          rule: self.metadata.name.size() <= 200
        - message: 'tenantName is required, because metadata.name is no DNS label and cannot be used in URLs: set spec.tenantName, or rename the Tenant to at most 63 lower-case letters, digits and `-`'
          rule: has(self.spec.tenantName) || self.metadata.name.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
{{- end }}
