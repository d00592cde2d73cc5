package secretdriver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/state"
)

const (
	// maxAnswer is the largest value in base64, and JSON around it.
	maxAnswer = MaxValue*4/3 + 64<<10
	mediaType = "application/vnd.docker.plugins.v1.2+json"
)

// plugin is a client of a plugin. Call close when it is no longer needed.
type plugin struct {
	managed   bool // the engine has activated it
	scheme    string
	transport *http.Transport
}

func newPlugin(network, addr string) *plugin {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, addr)
	}
	return &plugin{scheme: "http", transport: &http.Transport{DialContext: dial}}
}

func (p *plugin) close() { p.transport.CloseIdleConnections() }

// call sends in as JSON, and decodes the answer into out.
func (p *plugin) call(ctx context.Context, path string, in, out any) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.scheme+"://plugin"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Accept", mediaType)
	req.Header.Set("Content-Type", mediaType)
	resp, err := p.transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer+1))
	switch {
	case err != nil:
		return fmt.Errorf("read the answer to %s: %w", path, err)
	case len(answer) > maxAnswer:
		return fmt.Errorf("it answers %s with more than %d bytes", path, maxAnswer)
	case resp.StatusCode != http.StatusOK:
		var refusal struct{ Err string }
		_ = json.Unmarshal(answer, &refusal)
		return fmt.Errorf("it answers %s with HTTP %d %s", path, resp.StatusCode, refusal.Err)
	}
	if err := json.Unmarshal(answer, out); err != nil {
		// Without err: its text may contain the value.
		return fmt.Errorf("it answers %s with something else than JSON", path)
	}
	return nil
}

// Request is the body of a call to a driver: the secret, and the task that gets it.
type Request struct {
	SecretName          string            `json:",omitempty"`
	SecretLabels        map[string]string `json:",omitempty"`
	ServiceHostname     string            `json:",omitempty"`
	ServiceID           string            `json:",omitempty"`
	ServiceName         string            `json:",omitempty"`
	ServiceLabels       map[string]string `json:",omitempty"`
	TaskID              string            `json:",omitempty"`
	TaskName            string            `json:",omitempty"`
	TaskImage           string            `json:",omitempty"`
	NodeID              string            `json:",omitempty"`
	ServiceEndpointSpec *EndpointSpec     `json:",omitempty"`
}

// EndpointSpec is how the service is reached, in swarmkit's numbers.
type EndpointSpec struct {
	Mode  int32  `json:",omitempty"` // 0 vip, 1 dnsrr
	Ports []Port `json:",omitempty"`
}

// Port is a published port.
type Port struct {
	Name          string `json:",omitempty"`
	Protocol      int32  `json:",omitempty"` // 0 tcp, 1 udp, 2 sctp
	TargetPort    uint32 `json:",omitempty"`
	PublishedPort uint32 `json:",omitempty"`
	PublishMode   int32  `json:",omitempty"` // 0 ingress, 1 host
}

func newRequest(v state.View, s *state.Secret, t *state.Task) Request {
	r := Request{
		SecretName:   s.Spec.Name,
		SecretLabels: s.Spec.Labels,
		ServiceID:    t.ServiceID,
		ServiceName:  t.ServiceName,
		TaskID:       t.ID,
		TaskName:     t.Name(),
		NodeID:       t.NodeID,
	}
	if rev := v.Revision(t.ServiceID, t.SpecVersion); rev != nil && rev.Spec.ContainerSpec != nil {
		r.TaskImage, r.ServiceHostname = rev.Spec.ContainerSpec.Image, rev.Spec.ContainerSpec.Hostname
	}
	if svc := v.Service(t.ServiceID); svc != nil {
		r.ServiceLabels, r.ServiceEndpointSpec = svc.Spec.Labels, newEndpointSpec(svc.Spec.EndpointSpec)
	}
	return r
}

func newEndpointSpec(e *swarm.EndpointSpec) *EndpointSpec {
	if e == nil {
		return nil
	}
	out := &EndpointSpec{}
	if e.Mode == swarm.ResolutionModeDNSRR {
		out.Mode = 1
	}
	for _, p := range e.Ports {
		port := Port{Name: p.Name, TargetPort: p.TargetPort, PublishedPort: p.PublishedPort}
		switch p.Protocol {
		case swarm.PortConfigProtocolUDP:
			port.Protocol = 1
		case swarm.PortConfigProtocolSCTP:
			port.Protocol = 2
		}
		if p.PublishMode == swarm.PortConfigPublishModeHost {
			port.PublishMode = 1
		}
		out.Ports = append(out.Ports, port)
	}
	return out
}
