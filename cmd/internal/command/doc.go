// Package command is what all commands share. A command is a function that takes a Program and returns a *cli.Command.
// The Program has the streams, and a client for the node that --host or --context names.
//
// Commands convert flags into the types of Docker's Engine API, send them with Docker's client or with package api,
// and print the responses in Docker's columns and formats. Commands, flags, defaults and exit codes are those of the
// docker command, so that habits and scripts still work.
//
// urfave/cli stops parsing flags at the first argument, and supports neither "-p8080:80" nor "-dq". args.go rewrites
// the command line first, so that it is parsed as Docker's is.
//
// host.go finds the node. Over ssh, one login carries all connections of a command, and ends with Program.Run
// (host_ssh.go). suggest.go answers typing errors, and suggest_docker.go the commands of Docker and Compose.
//
// Commands are sequential, except for waiting for signals, requests to several tasks, the doctor's checks, and the
// lab's nodes.
package command
