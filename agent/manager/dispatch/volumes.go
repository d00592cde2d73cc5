package dispatch

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxVolumeAnswer limits a VolumeAnswer, in bytes.
const maxVolumeAnswer = 16 << 20

// Volumes sends a VolumeRequest to a node. If the node has no session, the error is ErrNoSession, at once.
func (d *Dispatcher) Volumes(ctx context.Context, nodeID string, req state.VolumeRequest) (state.VolumeAnswer, error) {
	var out state.VolumeAnswer
	conn, err := d.Reverse(ctx, nodeID, kindVolumes, req)
	if err != nil {
		return out, err
	}
	defer conn.Close()
	text, err := io.ReadAll(io.LimitReader(conn, maxVolumeAnswer+1))
	switch {
	case err != nil:
		return out, fmt.Errorf("node %s: %w", nodeID, err)
	case len(text) > maxVolumeAnswer:
		return out, fmt.Errorf("node %s says more than %d bytes about its volumes", nodeID, maxVolumeAnswer)
	}
	if err := jsonbody.Unmarshal(text, &out); err != nil {
		return out, fmt.Errorf("node %s: decode its answer: %w", nodeID, err)
	}
	return out, nil
}

// openSource opens what a reverse stream sends to the manager.
func (s *clientSession) openSource(ctx context.Context, o openRequest) (io.ReadCloser, error) {
	switch o.Kind {
	case kindLogs:
		var req LogRequest
		if err := json.Unmarshal(o.Request, &req); err != nil {
			return nil, fmt.Errorf("decode request: %w", err)
		}
		return s.cfg.Handler.Logs(ctx, req)
	case kindVolumes:
		var req state.VolumeRequest
		if err := json.Unmarshal(o.Request, &req); err != nil {
			return nil, fmt.Errorf("decode request: %w", err)
		}
		out, err := s.cfg.Handler.Volumes(ctx, req)
		if err != nil {
			return nil, err
		}
		text, err := json.Marshal(out)
		return io.NopCloser(bytes.NewReader(text)), err
	}
	return nil, fmt.Errorf("this node does not support %q streams: its meshswarm is another version than the manager's",
		reason.Clip(o.Kind, 64))
}

// grantedVolume returns a state.VolumeGrant as JSON: what a node needs to mount a cluster volume of its task, or in
// Wait, why it cannot mount the volume yet.
func grantedVolume(v state.View, t *state.Task, id string) (Content, error) {
	if !slices.ContainsFunc(t.Volumes, func(u state.VolumeUse) bool { return u.ID == id }) {
		return Content{}, rpc.ErrForbidden.With("task %s was not given that volume", t.ID)
	}
	c := v.ClusterVolume(id)
	if c == nil {
		return Content{}, rpc.ErrNotFound.With("the volume was removed")
	}
	var g state.VolumeGrant
	switch p := c.On(t.NodeID); {
	case c.Info == nil || p == nil || p.State != volume.StatePublished:
		g.Wait = "volume " + c.Spec.Name + " is on its way to this node"
		if c.Problem != "" {
			g.Wait += ": " + c.Problem
		}
	default:
		secrets, err := v.VolumeSecrets(c)
		if err != nil {
			g.Wait = err.Error()
			break
		}
		g = state.VolumeGrant{
			Name:           c.Spec.Name,
			Driver:         c.Spec.Driver,
			VolumeID:       c.Info.VolumeID,
			AccessMode:     c.Spec.AccessMode,
			VolumeContext:  c.Info.VolumeContext,
			PublishContext: p.PublishContext,
			Secrets:        secrets,
		}
	}
	data, err := json.Marshal(g)
	return Content{Data: data}, err
}
