package enroll

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime"

	"github.com/docker/docker/api/types/swarm"

	ownapi "github.com/meshswarm/meshswarm/agent/api"
	program "github.com/meshswarm/meshswarm/agent/node/binary"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/state"
)

// binary is a meshswarm binary that can be sent to a machine. sum is its SHA-256, and from names its source for the
// user.
type binary struct {
	sum, from string
	open      func(context.Context) (content io.ReadCloser, size int64, err error)
}

func fileBinary(path, sum, from string) binary {
	return binary{sum, from, func(context.Context) (io.ReadCloser, int64, error) {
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
func (a *adding) chooseBinary(ctx context.Context, l *login, version string, managers []swarm.Node) (binary, error) {
	if p, ok := a.release[l.arch]; ok {
		return fileBinary(p.Path, p.Sum, "the release"), nil
	}
	var own binary
	runsThere := !a.Laptop && l.arch == runtime.GOARCH
	fitsSwarm := version == "" || version == command.Version
	if runsThere && fitsSwarm {
		path, err := os.Executable()
		if err != nil {
			return own, err
		}
		sum, err := program.Sum(path)
		if err != nil {
			return own, err
		}
		own = fileBinary(path, sum, "this machine")
	}
	for _, n := range managers {
		if state.ProgramOf(n.Description).Version != version {
			continue
		}
		api := ownapi.New(a.swarm)
		p, err := api.Program(ctx, n.ID, false)
		switch {
		case err != nil:
			fmt.Fprintf(a.Err, "note: manager %s: %s\n", n.ID, a.DescribeError(err))
		case p.SHA256 == own.sum:
			return own, nil
		case p.Arch == l.arch:
			return binary{p.SHA256, n.Description.Hostname, func(ctx context.Context) (io.ReadCloser, int64, error) {
				r, err := api.Do(ctx, http.MethodGet, ownapi.Path(ownapi.PathNodeProgram, n.ID, "content", "1"), nil)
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
		return binary{sum: l.installed}, nil
	}
	return own, fmt.Errorf("there is no binary for it: name the directory of a release that has meshswarm-linux-%s "+
		"with --release", l.arch)
}
