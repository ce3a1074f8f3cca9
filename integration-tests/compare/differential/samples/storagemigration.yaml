StorageVersionMigration:
- spec: {resource: {group: example.com, resource: things}}
