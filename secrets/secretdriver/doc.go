// Package secretdriver gets the values of secrets from Docker's secret drivers: plugins that serve POST
// /SecretProvider.GetSecret on a unix socket (docker.secretprovider/1.0; swarmkit, manager/drivers/secrets.go). The
// leader uses only Drivers.Secret, as dispatch.SecretDriver, when a node requests a secret's content
// (agent/manager/dispatch/content.go).
//
// Plugins are found where Docker looks for them: among the engine's managed plugins (docker plugin install), as a
// socket NAME.sock in a directory, or by an address in NAME.spec or NAME.json, which may ask for TLS. Each call looks
// again, since plugins come and go. Nothing runs here, and no value is kept: each task that needs a secret causes a new
// call.
package secretdriver
