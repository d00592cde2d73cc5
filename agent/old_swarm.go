package agent

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/migrate"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/agent/node/datadir"
	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// A node never takes part in a running swarm that is below state.Oldest. Old leaders would admit it, so it refuses them
// itself: before a live upgrade, before it converts its directory, when it joins, and in each session.

// CheckTakeover returns an error if this program cannot take over from the agent that runs on a data directory. It
// changes nothing.
func CheckTakeover(ctx context.Context, dataDir string) error {
	if migrate.IsBelowOldest(dataDir) {
		return state.ErrOldSwarm
	}

	stored, err := config.Load(dataDir)
	if err != nil {
		return err
	}
	engine, err := config.EngineClient(cmp.Or(stored.EngineAddr(dataDir), client.DefaultDockerHost))
	if err != nil {
		return err
	}
	defer engine.Close()
	return migrate.CheckContainers(ctx, dataDir, engine)
}

// migrateDataDir converts what an earlier release has stored, unless the node's swarm still runs that release. A
// locked manager calls it again with its key.
func migrateDataDir(ctx context.Context, cfg config.Config, unlockKey []byte) error {
	if !migrate.IsBelowOldest(cfg.DataDir) {
		return migrate.DataDir(cfg.DataDir)
	}

	err := checkOwnSwarm(ctx, cfg, unlockKey)
	switch {
	case isLocked(err):
		return migrate.LockedDataDir(cfg.DataDir)
	case err != nil:
		return err
	}
	return migrate.DataDir(cfg.DataDir)
}

// checkOwnSwarm is checkSwarm for a member that has not resumed yet.
func checkOwnSwarm(ctx context.Context, cfg config.Config, unlockKey []byte) error {
	stored, err := config.Load(cfg.DataDir)
	if err != nil {
		return err
	}
	identity, err := secrets.LoadIdentity(filepath.Join(cfg.DataDir, datadir.Certs), unlockKey)
	if err != nil {
		return err
	}
	seal, err := secrets.NewSealer(identity.StorageKeys()...)
	if err != nil {
		return fmt.Errorf("the node's storage key: %w", err)
	}

	managers := stored.Managers
	if cfg.Join != "" {
		managers = append(managers, cfg.Join)
	}
	last, _ := datadir.LoadAssignments(cfg.DataDir, seal) // the membership reports the error
	for _, n := range last.Nodes {
		if n.ControlAddr != "" {
			managers = append(managers, n.ControlAddr)
		}
	}

	proxy, err := config.KeepHTTPProxy(cfg.DataDir, seal)
	if err != nil {
		return err
	}
	if err := checkSwarm(ctx, identity, proxy, managers); err != nil {
		return fmt.Errorf("%w. This node's data is unchanged, so its previous version can run it again", err)
	}
	return nil
}

// checkSwarm returns state.ErrOldSwarm if a leader answers whose swarm is too old.
func checkSwarm(ctx context.Context, identity *secrets.Identity, proxy rpc.HTTPProxy, managers []string) error {
	caller, err := rpc.NewClient(rpc.ClientConfig{
		Identity: func() *secrets.Identity { return identity },
		Dial:     proxy.DialNode,
	})
	if err != nil {
		return err
	}
	defer caller.Close()

	asking, cancel := context.WithTimeout(ctx, oldLeaderPatience)
	defer cancel()
	if leader := caller.FindOldLeader(asking, managers); leader != "" {
		return fmt.Errorf("the leader at %s: %w", leader, state.ErrOldSwarm)
	}
	return context.Cause(ctx)
}

// oldLeaderPatience is how long a node waits for managers that neither answer nor refuse its connection.
const oldLeaderPatience = 10 * time.Second
