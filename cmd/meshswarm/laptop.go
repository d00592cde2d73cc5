//go:build !linux || laptop

package main

import (
	"cmp"
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/cmd/internal/checkup"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

const (
	laptop = true
	// handover matches no node's protocol, so every node refuses an upgrade to this binary.
	handover = 0
)

type nodeFunc *struct{}

var runNode nodeFunc

// localCommands returns stand-ins for the commands that need a node. They fail, and say what to do instead.
func localCommands(p *command.Program, _ nodeFunc) func(name string) *cli.Command {
	instead := map[string]string{
		"up":        "`meshswarm node add ssh://user@machine` starts one, `meshswarm deploy` a stack",
		"down":      "run it there; `meshswarm stack rm` removes a stack",
		"lab":       "run it on a Linux machine or in a virtual one",
		"leave":     "run it there, or `meshswarm --host ssh://user@machine swarm leave` here",
		"uninstall": "`meshswarm node rm ssh://user@machine` removes one; to remove this binary, delete its file",
	}
	return func(name string) *cli.Command {
		if name == "doctor" {
			return checkup.Command(p, nil)
		}
		refusal := fmt.Errorf("`meshswarm %s` is for the Linux machine of a node, and this binary has no node: %s",
			name, cmp.Or(instead[name], "log in to that machine, and run it there"))
		return &cli.Command{
			Name: name, Usage: "(Only on the machine of a node)", SkipFlagParsing: true, Hidden: name == "enroll",
			Action: func(*cli.Context) error { return refusal },
		}
	}
}
