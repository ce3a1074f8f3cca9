anchors:
- &named {name: things.$name.example.com}
- &text {type: string}
- &schema {openAPIV3Schema: {type: object, properties: {metadata: {type: object, properties: {name: *text}}, spec: {type: object, properties: {a: *text}}}}}
- &v1 {name: v1, served: true, storage: true, schema: *schema}
- &v2 {name: v2, served: true, storage: false, schema: *schema}
- &spec {group: $name.example.com, scope: Cluster, names: {plural: things, kind: Thing}, versions: [*v1]}
- &service {service: {namespace: a, name: a}}
- &protected {<<: *spec, group: $name.k8s.io}
CustomResourceDefinition:
- spec: {<<: *spec, group: a, names: {plural: A, kind: a_b, listKind: a_b, shortNames: [""], categories: [A]}, versions: [*v1, *v1]}
- {metadata: *named, spec: {<<: *spec, versions: []}}
- {metadata: {name: things.$name.k8s.io}, spec: *protected}
- {metadata: {name: things.$name.k8s.io, annotations: {api-approved.kubernetes.io: "https://a b"}}, spec: *protected}
- {metadata: {name: things.$name.k8s.io, annotations: {api-approved.kubernetes.io: "https://a.invalid:b/%"}}, spec: *protected}
- {metadata: {name: things.$name.k8s.io, annotations: {api-approved.kubernetes.io: "https://a.invalid/1"}}, spec: *protected}
- metadata: *named
  spec:
    <<: *spec
    preserveUnknownFields: true
    conversion: {strategy: Webhook}
    versions: [{<<: *v1, schema: {openAPIV3Schema: {type: object, properties: {a: {type: string, format: a, default: a}}}}}]
- {metadata: *named, spec: {<<: *spec, conversion: {strategy: None, webhook: {clientConfig: *service, conversionReviewVersions: [v1]}}}}
- {metadata: *named, spec: {<<: *spec, conversion: {strategy: Webhook, webhook: {clientConfig: {service: {name: a}}, conversionReviewVersions: [a, a, A]}}}}
- {metadata: *named, spec: {<<: *spec, conversion: {strategy: Webhook, webhook: {clientConfig: {url: "https://a.invalid", caBundle: YQ==}, conversionReviewVersions: [v1]}}}}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - {<<: *v1, deprecationWarning: a}
    - {<<: *v2, deprecated: true, deprecationWarning: ""}
    - {<<: *v2, name: v3, deprecated: true, deprecationWarning: {$times: [129, "a\n"]}}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      subresources: {scale: {specReplicasPath: .a, statusReplicasPath: a, labelSelectorPath: .a}}
      additionalPrinterColumns: [{}, {name: a, type: a, format: a, jsonPath: a}]
      selectableFields: [{}, {jsonPath: .a}, {jsonPath: .metadata.name}, {jsonPath: .spec}, {jsonPath: .spec.a}, {jsonPath: .spec.a}]
- {metadata: *named, spec: {<<: *spec, versions: [{<<: *v1, selectableFields: [{jsonPath: .spec.a}]}, *v2]}}
- {metadata: *named, spec: {<<: *spec, versions: [{<<: *v1, schema: null, selectableFields: [{jsonPath: .spec.a}]}]}}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      additionalPrinterColumns: [{name: a, type: string, format: byte, description: a, priority: 1, jsonPath: .a}]
      schema:
        openAPIV3Schema:
          type: object
          properties:
            a: {type: string, title: a, description: a, example: a, externalDocs: {url: a, description: a}}
            b: {x-kubernetes-int-or-string: true, allOf: [{anyOf: [{type: integer}, *text]}, {pattern: a}]}
            c:
              type: object
              x-kubernetes-embedded-resource: true
              properties:
                kind: {type: string, default: A}
                metadata: {type: object, default: {name: a}, properties: {labels: {type: object, additionalProperties: *text, default: {a: b}}}}
            d: {type: object, additionalProperties: {type: integer, maximum: 1, default: 2}}
            e: {type: object, additionalProperties: true, properties: {a: {type: integer, maximum: 1, default: 1}}}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      schema:
        openAPIV3Schema:
          type: object
          properties:
            a:
              type: array
              items:
                type: string
                x-kubernetes-validations: [{rule: self == oldSelf}, {rule: "self.matches(self)", messageExpression: self + self, optionalOldSelf: false}]
              x-kubernetes-validations: [{rule: "self.all(a, self.all(b, a == b))"}, {rule: "1", messageExpression: "1"}]
- - {metadata: *named, spec: *spec}
  - {spec: {versions: [{<<: *v2, storage: true}], scope: Namespaced, names: {kind: Other}}}
  - {spec: {conversion: {strategy: Webhook, webhook: {clientConfig: {<<: *service, caBundle: YQ==}, conversionReviewVersions: [v1]}}}}
  - {spec: {versions: [{<<: *v1, schema: {openAPIV3Schema: {type: object, properties: {a: {type: integer, format: a}, b: {type: object, format: a}}}}}]}}
  - {$on: status, status: {storedVersions: [v2], acceptedNames: {plural: A}}}
  - {$on: status, status: {storedVersions: [v2], observedGeneration: 1}}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: array
          nullable: true
          additionalProperties: *text
          anyOf: [{properties: {z: {}, metadata: {}}, items: {}}]
          properties:
            kind: {type: integer, default: 1}
            metadata: {type: object, properties: {labels: {type: object, x-kubernetes-embedded-resource: true, additionalProperties: {default: a}}}}
            a: {type: "null", uniqueItems: true, pattern: "(", x-kubernetes-map-type: a, x-kubernetes-list-type: a}
            b: {x-kubernetes-int-or-string: true, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
            c: {type: array, x-kubernetes-list-type: map}
            d: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a], items: {}}
            e: {type: array, x-kubernetes-list-type: set, x-kubernetes-list-map-keys: [a], items: {type: object, nullable: true}}
            f: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [a, a, b], items: {type: object, properties: {a: {type: object, nullable: true}}}}
            g: {type: string, not: {type: string, nullable: true, default: a, additionalProperties: true}}
            h:
              type: object
              x-kubernetes-validations:
              - {rule: " ", messageExpression: " ", reason: A, fieldPath: " "}
              - {rule: "true", message: " ", fieldPath: "\n"}
              - {rule: "true", message: "a\nb"}
              - {rule: "true &&\ntrue"}
- {metadata: *named, spec: {<<: *spec, versions: [{<<: *v1, schema: {openAPIV3Schema: {type: array, x-kubernetes-list-type: map, items: [*text]}}}]}}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      selectableFields: [{jsonPath: .}, {jsonPath: "['a']"}, {jsonPath: a}]
      schema:
        openAPIV3Schema:
          type: object
          properties:
            a: {type: integer, default: 1, x-kubernetes-validations: [{rule: self > oldSelf}, {rule: self > 1}]}
            b: {type: object, default: {a: b}}
            c: {<<: &resource {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}, default: {kind: 1}}
            d: {<<: *resource, default: {apiVersion: a/b/c, kind: a_b, metadata: {name: a/b}}}
            e: {<<: *resource, default: {apiVersion: "", kind: ""}}
            f: {<<: *resource, properties: {kind: {type: string, default: a_b}, metadata: {type: object, default: {name: 1}}}}
            g: {type: number, multipleOf: -1, default: 1}
            h: {type: array, x-kubernetes-list-type: set, items: *text, default: [a, a]}
            i: {type: array, items: {type: integer, format: int32}, minItems: 3, default: [4294967296, 1.5]}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      schema:
        openAPIV3Schema:
          type: object
          properties:
            a: {type: string, minLength: 2, default: a}
            b: {type: string, pattern: b, enum: [b], default: a}
            c: {type: string, maxLength: 1, default: ab}
            d: {type: array, items: *text, maxItems: 1, default: [a, b]}
            e: {type: object, additionalProperties: false, maxProperties: 0, required: [b], default: {a: b}}
            f: {type: integer, minimum: 1.5, maximum: 0.5, multipleOf: 2, default: 1}
            g: {type: number, minimum: 1, maximum: 1, exclusiveMinimum: true, exclusiveMaximum: true, default: 1}
            h: {type: integer, default: 0, x-kubernetes-validations: [{rule: 1 / self > 0}, {rule: dyn(self) + 'a' == 'a'}, {rule: a}]}
- metadata: *named
  spec:
    <<: *spec
    versions:
    - <<: *v1
      schema:
        openAPIV3Schema:
          type: object
          properties:
            a: {x-kubernetes-preserve-unknown-fields: true, x-kubernetes-validations: [{rule: "true"}]}
            b: {type: array, items: *text, x-kubernetes-validations: [{rule: "true", messageExpression: "self.map(a, a + a).join()"}]}
