# The next release of widgets-crd.yaml. It stores widgets in v2, which has spec.color in place of spec.colour.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: widgets.example.com
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget, shortNames: [wd]}
  versions:
    - name: v1
      served: true
      storage: false
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Size, type: integer, jsonPath: .spec.size}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                size:
                  type: integer
                  minimum: 1
                  x-kubernetes-validations:
                    - {rule: self >= oldSelf, message: cannot shrink}
                colour: {type: string, default: blue}
            status:
              type: object
              properties:
                ready: {type: boolean}
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Size, type: integer, jsonPath: .spec.size}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                size:
                  type: integer
                  minimum: 1
                  x-kubernetes-validations:
                    - {rule: self >= oldSelf, message: cannot shrink}
                color: {type: string, default: blue}
            status:
              type: object
              properties:
                ready: {type: boolean}
