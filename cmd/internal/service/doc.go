// Package service has the commands for services and their tasks. Most files are named after their command, and list.go
// and ps.go define the columns of their tables. Package converge waits for the result of a change.
//
//	create, update        service.go
//	their flags           options.go declares them. spec.go turns them into a new spec, and change.go and
//	                      change_lists.go apply them to an existing one
//	single flags          publish.go, sites.go, secrets.go, secret_env.go, bind_mounts.go; pin.go pins the image's
//	                      digest, and tag.go decides what happens if the registry gives none
//	meshswarm run         one_off.go. run.go is "service run", which starts a scheduled job
//	exec, top, stats, cp  exec.go, top.go, stats.go, copy.go; task_container.go reaches containers on other nodes
//	Compose habits        compose_habits.go guesses what users of Compose meant
//
// A new flag needs options.go, spec.go and change.go, and its expected request in cmd/meshswarm/testdata/script. A few
// defaults, such as a secret's mode, come from the docker command's parsers, which options.go uses. The managers'
// defaults and checks are in agent/manager/validate.
package service
