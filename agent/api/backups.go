package api

import (
	"context"
	"encoding/json"

	"github.com/meshswarm/meshswarm/state"
)

// BackupSetting is the body of POST /meshswarm/backups.
type BackupSetting struct {
	// Store is the content of the file that describes the off-site store.
	Store string `json:"Store"`
	// Key is the body that POST /meshswarm/backup takes.
	Key json.RawMessage `json:"Key"`
	// Volumes says whether the backups include volumes. If it is nil, a new setup includes them, and an existing one
	// stays as it is. If it is set, Store and Key may be absent.
	Volumes *bool `json:"Volumes,omitempty"`
	// Images is the same for the images that no registry has. By default, a new setup has them if it has volumes.
	Images *bool `json:"Images,omitempty"`
	// CheckPassphrase asks only for BackupOutcome.Former if the request would replace a Key.
	CheckPassphrase bool `json:"CheckPassphrase,omitempty"`
}

// BackupOutcome is the response of POST /meshswarm/backups.
type BackupOutcome struct {
	state.BackupStatus
	// Volumes and Images say what the backups include.
	Volumes bool `json:"Volumes,omitempty"`
	Images  bool `json:"Images,omitempty"`
	// ReadOnly is set if the swarm was restored, and writes no backups yet.
	ReadOnly bool `json:"ReadOnly,omitempty"`
	// Unchanged is set if CheckPassphrase has held the request back.
	Unchanged bool `json:"Unchanged,omitempty"`
	// Former is a backup.Sample of the Key that the request replaces.
	Former []byte `json:"Former,omitempty"`
}

// KeepBackups has the leader keep backups of the swarm in an off-site store. It returns the outcome of the first one.
func (c Client) KeepBackups(ctx context.Context, s BackupSetting) (BackupOutcome, error) {
	return call[BackupOutcome](ctx, c, RouteKeepBackups.Request(), s)
}

// StopBackups turns off the swarm's off-site backups. The backups in the store stay.
func (c Client) StopBackups(ctx context.Context) error {
	return c.command(ctx, RouteStopBackups.Request())
}

// TakeOverOutcome is the response of RouteTakeOver.
type TakeOverOutcome struct {
	// Pending says why a store is not the swarm's yet, or lacks its first backup. The swarm keeps trying.
	Pending string `json:"Pending,omitempty"`
}

// TakeOver ends the hold on a restored swarm, and makes it or a replaced swarm the owner of its off-site stores. It
// changes nothing in a swarm that is their owner.
func (c Client) TakeOver(ctx context.Context) (TakeOverOutcome, error) {
	return call[TakeOverOutcome](ctx, c, RouteTakeOver.Request(), nil)
}
