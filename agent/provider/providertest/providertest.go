// Package providertest is the name that agent/secretdriver/secretdrivertest had in version 0.1.
package providertest

import "github.com/meshswarm/meshswarm/agent/secretdriver/secretdrivertest"

// Serve runs a secret driver for a test. It is secretdrivertest.Serve.
var Serve = secretdrivertest.Serve
