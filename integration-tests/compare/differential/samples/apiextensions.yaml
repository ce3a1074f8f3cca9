# Schemas are generated as well, by schemas.py.
values:
  JSONSchemaProps.type CustomResourceColumnDefinition.type: [string, integer, number, boolean, object, array, date, "null"]
  format: [int32, date-time, byte, uuid]
  x-kubernetes-list-type: [atomic, set, map]
  x-kubernetes-map-type: [atomic, granular]
  x-kubernetes-list-map-keys required: [a, name]
  properties.key: [a, metadata, kind, apiVersion, status]
  rule: ["true", "self == oldSelf", "self.a", "1", "self.all(x, self.all(y, x == y))"]
  ValidationRule.fieldPath jsonPath: [.a, .spec.a, "['a']", ".spec.a[0]", .metadata.name, a]
  CustomResourceDefinitionSpec.scope: [Namespaced, Cluster]
  CustomResourceConversion.strategy: [None, Webhook]
anchors:
- &schema {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {a: {type: string}}}}}}
CustomResourceDefinition:
- metadata: {name: things.$name.example.com}
  spec:
    group: $name.example.com
    scope: Namespaced
    names: {plural: things, kind: Thing, shortNames: [th], categories: [all]}
    conversion: {strategy: None}
    versions:
    - name: v1
      served: true
      storage: true
      schema: *schema
      subresources: {status: {}, scale: {specReplicasPath: .spec.b, statusReplicasPath: .status.b, labelSelectorPath: .status.c}}
      additionalPrinterColumns: [{name: A, type: string, jsonPath: .spec.a}]
      selectableFields: [{jsonPath: .spec.a}]
    - {name: v2, served: false, storage: false, deprecated: true, deprecationWarning: a, schema: {openAPIV3Schema: {type: object}}}
- metadata: {name: things.$name.example.com}
  spec:
    group: $name.example.com
    scope: Cluster
    names: {plural: things, kind: Thing}
    conversion: {strategy: Webhook, webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: a, name: a, path: /a}}}}
    versions: [{name: v1, served: true, storage: true, schema: *schema}]
