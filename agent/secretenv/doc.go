// Package secretenv sets variables from the files of secrets, inside a container, and then becomes the container's
// command. So the values are in nothing that an engine stores or shows.
//
// The node mounts its own binary at Path, which needs nothing of the image, and puts it before each command: the
// task's, its health check, and those of exec (agent/docker/secret_env.go). The container's environment names the
// files. Containers outlive upgrades of their node, and keep the binary that they began with: a later version must be
// able to call this one.
//
// Package early starts Main before the rest of the binary is initialized, so this package imports next to nothing.
package secretenv
