// Command run runs a command as on a machine that restricts its accounts (package integration/internal/closed):
//
//	go run ./integration/internal/closed/run [-refuse namespaces,ptrace,landlock] COMMAND [ARG...]
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/meshswarm/meshswarm/integration/internal/closed"
)

func main() {
	refuse := flag.String("refuse", closed.Namespaces,
		"what the command cannot use, joined by commas: namespaces (with mounts and chroot), ptrace, landlock")
	flag.Parse()
	if flag.NArg() == 0 {
		fmt.Fprintln(os.Stderr, "usage: closed [-refuse WHAT] COMMAND [ARG...]")
		os.Exit(2)
	}
	fmt.Fprintln(os.Stderr, "closed:", closed.Exec(*refuse, flag.Args()))
	os.Exit(1)
}
