anchors:
- &attributes {namespace: $ns, verb: list, resource: pods, labelSelector: {requirements: [{key: a, operator: In, values: [b]}]}, fieldSelector: {rawSelector: a=b}}
SubjectAccessReview:
- spec: {user: jane, groups: [dev], extra: {a: [b]}, resourceAttributes: *attributes}
- spec: {groups: ["system:authenticated"], nonResourceAttributes: {path: /apis, verb: get}}
LocalSubjectAccessReview:
- spec: {user: jane, resourceAttributes: *attributes}
SelfSubjectAccessReview:
- spec: {resourceAttributes: *attributes}
SelfSubjectRulesReview:
- spec: {namespace: $ns}
