# The lint of the contract (`redocly lint`): all that is recommended, as errors. What is off says why.
# The habits that only we have (names of bodies, no inline unions, bounds of integers) are in api/admin/src/openapi/generator_rules.rs.
extends:
  - recommended-strict
telemetry: off
rules:
  # A problem has fields besides the documented ones, by its code (RFC 9457), and its example shows one.
  no-invalid-schema-examples:
    severity: error
    allowAdditionalProperties: true
  # The node that serves the document is its server: the default, `/`, is the truth.
  no-empty-servers: off
  # There is no authentication yet. To be turned on with it.
  security-defined: off
  # Every operation has `default`, a problem; health checks have no 4xx of their own.
  operation-4xx-response: off
  # It does not see the references to frames in `x-tidegate-stream`. A test in api/admin/src/openapi/generator_rules.rs finds unused schemas.
  no-unused-components: off
  # Beyond what is recommended.
  operation-operationId: error
  operation-singular-tag: error
  operation-tag-defined: error
  tag-description: error
  no-invalid-media-type-examples: error
  no-invalid-parameter-examples: error
  no-http-verbs-in-paths: error
  component-name-unique: error
