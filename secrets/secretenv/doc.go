// Package secretenv sets environment variables from the files of secrets, inside a container, and then becomes the
// container's command. So the values never appear in anything that an engine stores or shows.
//
// The node mounts its own binary at Path, which needs nothing from the image, and prefixes each command with it: the
// task's, its health check, and those of exec (agent/worker/executor/secret_env.go, agent/apiserver/task_exec.go). The
// label is in state/secret_env.go. The container's environment names the files. Containers outlive upgrades of their
// node, and keep the binary that they started with: a later version must be able to call this one.
//
// cmd/meshswarm/early/secretenv starts Main before the rest of the binary is initialized, so this package imports next
// to nothing.
package secretenv
