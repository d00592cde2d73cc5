package enroll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// Installation is what `node add` has installed on a machine. It is valid while its ssh login is open.
type Installation struct {
	// NodeID and SwarmID are empty if the machine has no node, or one that is in no swarm.
	NodeID, SwarmID string

	login   *login
	dataDir string
}

// Visit logs in at an ssh address, with the private key in the file key unless that is "". Without dataDir it finds the
// node that starts at boot, or else the default one. force sets Removal.Force. The caller closes the Installation.
func Visit(ctx context.Context, url, key, dataDir string, force bool) (*Installation, error) {
	l, err := logIn(ctx, url, key, removeScript)
	if err != nil {
		return nil, fmt.Errorf("%w. If the machine is gone, run `meshswarm node rm --force NODE` with its node's name",
			err)
	}
	in := &Installation{login: l, dataDir: dataDir}
	if l.installed == "" {
		return in, nil
	}
	var result Result
	if err = l.start(ctx, executable{sum: l.installed}); err == nil {
		result, err = in.request(Removal{Force: force})
	}
	if err != nil {
		l.close()
		return nil, err
	}
	in.NodeID, in.SwarmID = result.NodeID, result.MemberOf
	return in, nil
}

// Uninstall removes the node and the binary. The swarm must no longer depend on that node. It returns the machine's
// notes about what was removed and what stays.
func (in *Installation) Uninstall(volumes bool) ([]string, error) {
	if in.login.installed == "" {
		return []string{"meshswarm is not installed there."}, nil
	}
	result, err := in.request(Removal{Uninstall: true, Volumes: volumes})
	return result.Notes, err
}

func (in *Installation) request(r Removal) (Result, error) {
	r.DataDir = in.dataDir
	result, err := in.login.request(r, func(string) {})
	if result.Error != "" {
		err = cmp.Or(err, errors.New(result.Error))
	}
	return result, err
}

// Close ends the login.
func (in *Installation) Close() { in.login.close() }
