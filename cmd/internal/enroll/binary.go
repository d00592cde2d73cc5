package enroll

import (
	"context"
	"fmt"
	"io"
	"os"
	"runtime"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// executable is a meshswarm binary that can be sent to a machine. sum is its SHA-256, and from names its source for the
// user.
type executable struct {
	sum, from string
	open      func(context.Context) (content io.ReadCloser, size int64, err error)
}

func fileExecutable(path, sum, from string) executable {
	return executable{sum, from, func(context.Context) (io.ReadCloser, int64, error) {
		info, err := os.Stat(path)
		if err != nil {
			return nil, 0, err
		}
		f, err := os.Open(path)
		return f, info.Size(), err
	}}
}

// chooseBinary returns the first binary that is available for a machine: the one from --release, a manager's, the
// running one, or the one already installed there. Workers are not asked, because a compromised worker could then take
// over every new machine. The machine refuses a version that is not the swarm's.
func (a *adding) chooseBinary(
	ctx context.Context, l *login, version string, managers []swarm.Node,
) (executable, error) {
	if p, ok := a.release[l.arch]; ok {
		return fileExecutable(p.Path, p.Sum, "the release"), nil
	}
	var own executable
	runsThere := !a.Laptop && l.arch == runtime.GOARCH
	fitsSwarm := version == "" || version == command.Version
	if runsThere && fitsSwarm {
		path, err := os.Executable()
		if err != nil {
			return own, err
		}
		sum, err := binary.Sum(path)
		if err != nil {
			return own, err
		}
		own = fileExecutable(path, sum, "this machine")
	}
	for _, n := range managers {
		if state.ProgramOf(n.Description).Version != version {
			continue
		}
		manager := api.New(a.swarm)
		p, err := manager.Program(ctx, n.ID, false)
		switch {
		case err != nil:
			fmt.Fprintf(a.Err, "note: manager %s: %s\n", n.ID, a.DescribeError(err))
		case p.SHA256 == own.sum:
			return own, nil
		case p.Arch == l.arch:
			from := n.Description.Hostname
			return executable{p.SHA256, from, func(ctx context.Context) (io.ReadCloser, int64, error) {
				r, err := manager.Do(ctx, api.RouteNodeProgram.For(n.ID, "content", "1"), nil)
				if err != nil {
					return nil, 0, err
				}
				return r.Body, r.ContentLength, nil
			}}, nil
		}
	}
	switch {
	case own.sum != "":
		return own, nil
	case l.installed != "":
		return executable{sum: l.installed}, nil
	}
	return own, fmt.Errorf("there is no binary for it: name the directory of a release that has meshswarm-linux-%s "+
		"with --release", l.arch)
}
