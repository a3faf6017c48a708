// Package tidegate has the calls of Tidegate's HTTP API. Run `go generate` in this folder once to make them.
//
// Each call is sent once. The program in example/ repeats calls safely, and reads in a group.
package tidegate

//go:generate go run github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen@v2.9.0 -config oapi-codegen.yaml ../../openapi/openapi.json
