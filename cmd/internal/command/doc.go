// Package command is what all commands share. A command is a function that takes a Program and returns a *cli.Command.
// The Program has the streams, and a client for the node that --host or --context names (host*.go).
//
// Commands convert flags into the types of Docker's Engine API, send them with Docker's client or with package ownapi,
// and print the responses in Docker's columns and formats (list.go, inspect.go). Commands, flags, defaults and exit
// codes are those of the docker command, so that habits and scripts still work. suggest*.go has the hints for those
// that do not exist here.
//
// urfave/cli stops parsing flags at the first argument, and supports neither "-p8080:80" nor "-dq". args.go rewrites
// the command line first, so that it is parsed as Docker's is.
//
// Over ssh, one login carries all connections of a command, and ends with Program.Run (host_ssh.go).
//
// Commands are sequential, except for waiting for signals, requests to several tasks, the doctor's checks, and the
// lab's nodes.
package command
