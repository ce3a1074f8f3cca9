anchors:
- &path {path: /a, verb: get}
- &requirements [{key: a, operator: In}, {key: "a b", operator: A, values: [b]}]
SubjectAccessReview:
- {metadata: {name: a}, spec: {}}
- spec: {user: a, uid: a, nonResourceAttributes: *path, resourceAttributes: {}}
- spec: {user: a, resourceAttributes: {labelSelector: {}, fieldSelector: {rawSelector: a=b, requirements: *requirements}}}
- spec: {user: a, resourceAttributes: {labelSelector: {rawSelector: "a b"}, fieldSelector: {requirements: [{key: a, operator: Exists}]}}}
LocalSubjectAccessReview:
- {metadata: {name: a}, spec: {user: a, nonResourceAttributes: *path}}
- spec: {user: a, resourceAttributes: {namespace: a}}
