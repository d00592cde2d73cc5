// Package service has the commands for services and their tasks. Most files are named after their command, and list.go
// and ps.go define the columns of their tables. Package converge waits for the result of a change.
//
// service.go has create and update. options.go declares their flags, spec.go turns those into a new spec, and change.go
// applies them to an existing one. `meshswarm run` is in one_off.go, whereas run.go is `service run`, which starts a
// scheduled job.
//
// A new flag needs options.go, spec.go and change.go, and its expected request in cmd/meshswarm/testdata/script. A few
// defaults, such as a secret's mode, come from the docker command's parsers, which options.go uses. The managers'
// defaults and checks are in agent/manager/validate.
package service
