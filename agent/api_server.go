package agent

import (
	"os"

	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/docker"
	"github.com/meshswarm/meshswarm/agent/internal/listen"
	"github.com/meshswarm/meshswarm/agent/manager"
)

// usage returns what measures a task's container, because Docker has no statistics of one in a sandbox's network. The
// built-in engine has them.
func (d *daemon) usage() func(pid int) (*container.StatsResponse, error) {
	if d.cfg.UsesBuiltin() {
		return nil
	}
	return func(pid int) (*container.StatsResponse, error) { return docker.CgroupStats(os.DirFS("/"), pid) }
}

// newAPI constructs the server of the socket.
func (d *daemon) newAPI() (*api.Server, error) {
	var upgrader api.Upgrader
	if d.upgrader != nil {
		upgrader = d.upgrader
	}
	return api.New(api.Config{
		Upgrader:      upgrader,
		Sockets:       d.sockets,
		Socket:        d.cfg.Socket,
		TCP:           listen.TCP{Addr: d.cfg.APIAddr, Certs: d.cfg.APICerts, WaitForAddr: d.wasMember},
		Node:          d,
		Engine:        d.engine,
		Forward:       d,
		NewToken:      manager.NewToken,
		Authority:     d,
		NewSpec:       manager.DefaultSpec,
		NewUnlockKey:  newUnlockKey,
		Overlaps:      d.overlaps,
		DescribeImage: d.describeImage,
		Backup:        d.backup,
		Attacher:      currentAttacher{d},
		Dialer:        d,
		Usage:         d.usage(),
		Stats:         d.stats,
		DataDir:       d.cfg.DataDir,
		StartError:    d.builtin.startError,
		LogFile:       d.cfg.LogFile,
		Version:       d.cfg.Version,
		Logger:        d.cfg.Logger,
		Registry:      d.cfg.Registry,
	})
}
