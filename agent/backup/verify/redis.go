package verify

import (
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

var (
	redisProgram = lazyregexp.New(`^(redis|valkey)-server$`)
	// redisScript matches a shell's script whose last command starts the server.
	redisScript = lazyregexp.New(`(^|[\s;&/])(redis|valkey)-server(\s[^;&|#<>\n]*)?$`)
)

// logNotices makes Redis or Valkey print that it has loaded its files, whatever its options and its configuration file
// say about logs. It leaves a command alone if it cannot tell where the server's options end.
func logNotices(c *swarm.ContainerSpec) {
	words := slices.Concat(c.Command, c.Args)
	if dbimage.LoadedLine(c.Image) == "" || len(words) == 0 {
		return
	}

	// The official images pass such arguments on to the server.
	areOptions := len(c.Command) == 0 && (strings.HasPrefix(words[0], "--") || strings.HasSuffix(words[0], ".conf"))
	runsShell := len(words) == 3 && strings.HasSuffix(words[0], "sh") && strings.HasSuffix(words[1], "c")
	script := strings.TrimSpace(words[len(words)-1])

	last := &c.Args
	if len(c.Args) == 0 {
		last = &c.Command
	}

	switch {
	case areOptions || redisProgram.MatchString(path.Base(words[0])):
		*last = append(*last, "--loglevel", "notice", "--logfile", "")
	case runsShell && redisScript.MatchString(script):
		(*last)[len(*last)-1] = script + ` --loglevel notice --logfile ""`
	}
}
