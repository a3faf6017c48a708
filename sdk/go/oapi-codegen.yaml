# How oapi-codegen is to make the client.
package: tidegate
output: client.gen.go
generate:
  models: true
  client: true
output-options:
  # These operations are for senders that exist already.
  exclude-tags: [kafka-rest]
