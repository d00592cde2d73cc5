package dispatch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/rpc"
	"github.com/meshswarm/meshswarm/agent/site/cert"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/reason"
)

// maxContent is larger than any secret or config.
const maxContent = 1 << 20

// ContentRequest requests a secret, a config or a cluster volume for a task that was granted it. With
// state.KindVolumeSet and no task, it requests the secret that describes the off-site store of a set.
type ContentRequest struct {
	TaskID string     `json:"TaskID"`
	Kind   state.Kind `json:"Kind"` // state.KindSecret, state.KindConfig, state.KindVolume
	ID     string     `json:"ID"`
}

// Content is the content of a secret or config.
type Content struct {
	Data []byte
	Form state.ContentForm
}

// ServeContent is the handler of POST /v1/content. A node may fetch only what its running or starting tasks need. The
// answer is the content's form in one byte, followed by the content, which is written straight from the store without a
// copy.
func (d *Dispatcher) ServeContent(w http.ResponseWriter, r *http.Request) {
	if _, err := d.current(); err != nil {
		rpc.WriteError(w, err)
		return
	}
	peer, _ := rpc.PeerFrom(r.Context())
	var req ContentRequest
	if err := rpc.ReadJSON(r, &req); err != nil {
		rpc.WriteError(w, err)
		return
	}
	view := d.cfg.Store.View()
	content, err := granted(view, peer.NodeID, req)
	if err == nil {
		if err := d.callSecretDriver(r.Context(), view, req, &content); err != nil {
			rpc.WriteError(w, err)
			return
		}
	}
	if err != nil {
		if !errors.Is(err, rpc.ErrNotFound) {
			d.refuse(peer.NodeID, "content", "node asked for a secret or config that is not for it",
				"task", reason.Clip(req.TaskID, 64), "err", err)
		}
		rpc.WriteError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Length", strconv.Itoa(1+len(content.Data)))
	if _, err := w.Write([]byte{byte(content.Form)}); err == nil {
		_, _ = w.Write(content.Data)
	}
}

// granted returns what a node requests, if one of its own tasks refers to it and is supposed to run.
func granted(v state.View, node string, req ContentRequest) (Content, error) {
	if req.Kind == state.KindVolumeSet {
		return grantedOffSite(v, node, req.ID)
	}
	t := v.Task(req.TaskID)
	if t == nil || !shouldRunOn(t, node) {
		return Content{}, rpc.ErrForbidden.With("task %q is not one that this node should run",
			reason.Clip(req.TaskID, 64))
	}
	if req.Kind == state.KindVolume {
		return grantedVolume(v, t, req.ID)
	}
	var spec *swarm.ContainerSpec
	if r := v.Revision(t.ServiceID, t.SpecVersion); r != nil {
		spec = r.Spec.ContainerSpec
	}
	switch {
	case spec == nil:
	case req.Kind == state.KindSecret && refersToSecret(spec, req.ID):
		if s := v.Secret(req.ID); s != nil {
			return Content{Data: s.Spec.Data, Form: state.FormOf(s.Spec.Templating)}, nil
		}
		return Content{}, rpc.ErrNotFound.With("the secret was removed")
	case req.Kind == state.KindConfig && refersToConfig(spec, req.ID):
		if c := v.Config(req.ID); c != nil {
			return Content{Data: c.Spec.Data, Form: state.FormOf(c.Spec.Templating)}, nil
		}
		return Content{}, rpc.ErrNotFound.With("the config was removed")
	}
	return Content{}, rpc.ErrForbidden.With("task %s was not granted that %s", req.TaskID, req.Kind)
}

// shouldRunOn reports whether a task is assigned to the node, has not ended, and has not been told to stop.
func shouldRunOn(t *state.Task, node string) bool {
	if t.NodeID != node || state.Terminal(t.Status.State) {
		return false
	}
	return state.Rank(t.DesiredState) <= state.Rank(swarm.TaskStateComplete)
}

func refersToSecret(spec *swarm.ContainerSpec, id string) bool {
	return slices.ContainsFunc(spec.Secrets, func(r *swarm.SecretReference) bool { return r.SecretID == id })
}

func refersToConfig(spec *swarm.ContainerSpec, id string) bool {
	return slices.ContainsFunc(spec.Configs, func(r *swarm.ConfigReference) bool { return r.ConfigID == id })
}

// Content fetches a secret or config from the leader. The error is rpc.ErrNotFound if it no longer exists; after any
// other error a later call may succeed.
func (c *Client) Content(ctx context.Context, req ContentRequest) (Content, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return Content{}, err
	}
	var data []byte
	err = withLeader(ctx, c.leaderFirst(), func(ctx context.Context, addr string) error {
		answer, err := c.cfg.RPC.Send(ctx, addr, rpc.PathContent, bytes.NewReader(body), nil)
		if err != nil {
			return err
		}
		defer answer.Close()
		data, err = io.ReadAll(io.LimitReader(answer, maxContent+2))
		if err == nil && (len(data) == 0 || len(data) > maxContent+1) {
			err = fmt.Errorf("manager %s sent %d bytes", addr, len(data))
		}
		return err
	})
	if err != nil {
		return Content{}, err
	}
	return Content{Data: data[1:], Form: state.ContentForm(data[0])}, nil
}

// SecretDriver returns the value of a secret that has a driver, for one task. The value goes to that task's node and is
// not stored: the driver is called again for the next task, and when the node repeats its request.
type SecretDriver func(ctx context.Context, v state.View, s *state.Secret, t *state.Task) ([]byte, error)

// callSecretDriver fills in the content of a secret that has a driver.
func (d *Dispatcher) callSecretDriver(ctx context.Context, v state.View, req ContentRequest, c *Content) error {
	s := v.Secret(req.ID)
	if req.Kind != state.KindSecret || s == nil || s.Spec.Driver == nil {
		return nil
	}
	if domain, isCertificate := state.CertificateDomain(&s.Spec); isCertificate {
		file, err := cert.ForTask(v, domain, time.Now())
		if err != nil {
			return rpc.Unavailable(err)
		}
		*c = Content{Data: file, Form: state.CertificateContent}
		return nil
	}

	err := errors.New("this manager has no secret drivers")
	if d.cfg.SecretDriver != nil {
		c.Data, err = d.cfg.SecretDriver(ctx, v, s, v.Task(req.TaskID))
	}
	if err != nil {
		d.logLimiter.Warn(s.ID, "secret driver", "task", req.TaskID, "err", err)
		return rpc.Unavailable(err)
	}
	return nil
}
