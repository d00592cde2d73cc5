package ownapi

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/meshswarm/meshswarm/raft/state"
)

// BackupSetting is the body of POST /meshswarm/backups.
type BackupSetting struct {
	// Store is the content of the file that describes the outside store.
	Store string `json:"Store"`
	// Key is the body that POST /meshswarm/backup takes.
	Key json.RawMessage `json:"Key"`
}

// KeepBackups has the leader keep backups of the swarm in an outside store. It returns the outcome of the first one.
func (c Client) KeepBackups(ctx context.Context, s BackupSetting) (state.BackupStatus, error) {
	return call[state.BackupStatus](ctx, c, http.MethodPost, PathBackups, s)
}

// StopBackups ends that. The backups in the store stay.
func (c Client) StopBackups(ctx context.Context) error {
	return c.command(ctx, http.MethodDelete, PathBackups)
}
