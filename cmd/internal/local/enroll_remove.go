package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/datadir"
	"github.com/meshswarm/meshswarm/cmd/internal/enroll"
)

// bootDataDir finds the data directory in the result of bootStatus.
var bootDataDir = regexp.MustCompile(`'--data-dir' '([^']+)'`)

// answerRemoval is what this machine does for one request of `node rm`.
func answerRemoval(ctx context.Context, r enroll.Removal) (result enroll.Result, err error) {
	defer lockHome()()
	dir := r.DataDir
	if found := bootDataDir.FindStringSubmatch(unescapePercent.Replace(bootStatus(ctx))); found != nil {
		dir = cmp.Or(dir, found[1])
	}
	if dir, err = filepath.Abs(cmp.Or(dir, command.DefaultDataDir())); err != nil {
		return result, err
	}
	last, err := datadir.LastOwner(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return result, fmt.Errorf("%s is not the data directory of a node of this account: %w", dir, err)
	}
	if !r.Uninstall {
		member := agent.ReadLastMembership(dir)
		return enroll.Result{NodeID: member.NodeID, MemberOf: member.SwarmID, More: true}, nil
	}
	var said strings.Builder
	// A login that breaks must not leave half a node.
	err = uninstall(context.WithoutCancel(ctx), &command.Program{Out: &said, Err: &said}, dir, last,
		removal{force: true, volumes: r.Volumes, delisted: true})
	return enroll.Result{Notes: strings.FieldsFunc(said.String(), func(c rune) bool { return c == '\n' })}, err
}
