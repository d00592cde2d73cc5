package keeper

import (
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/backup"
	"github.com/meshswarm/meshswarm/secrets"
	"github.com/meshswarm/meshswarm/state"
)

// Writer writes the backups of one manager, for its Keeper and for `meshswarm backup`.
type Writer struct {
	// NodeID and Version are those of the manager.
	NodeID, Version string
	Logger          *slog.Logger
}

// Write writes the whole store, and nothing else from this node's disk. how is a secrets.ArchiveKey.
func (b Writer) Write(v state.View, how []byte, w io.Writer) error {
	c := v.Cluster()
	if c == nil {
		return errors.New("this node is not part of a swarm")
	}
	var key secrets.ArchiveKey
	if err := json.Unmarshal(how, &key); err != nil || len(key.Key) != secrets.SealKeySize {
		return apierr.Invalid("no key for the backup")
	}
	about := backup.Header{
		SwarmID: c.ID,
		NodeID:  b.NodeID,
		Index:   v.Index(),
		Time:    time.Now().UTC().Truncate(time.Second),
		Version: b.Version,
	}
	out, err := secrets.NewArchive(w, key, about)
	if err != nil {
		return err
	}
	if err := v.Snapshot(out); err != nil {
		return err
	}
	b.Logger.Info("backup made", "index", about.Index)
	return out.Close()
}
