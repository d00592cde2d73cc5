package api

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/state"
)

// Machine describes the node's process and machine.
func (c Client) Machine(ctx context.Context) (Machine, error) {
	return Ask[Machine](ctx, c, RouteMachine.Request())
}

// Engine returns the address of the node's container engine.
func (c Client) Engine(ctx context.Context) (EngineAddr, error) {
	return Ask[EngineAddr](ctx, c, RouteEngine.Request())
}

// Peers reports which other nodes the node reaches through the mesh.
func (c Client) Peers(ctx context.Context, o ProbeOptions) ([]PeerProbe, error) {
	return Ask[[]PeerProbe](ctx, c, RoutePeers.Request("node", o.Node, "measure", flag(o.Measure)))
}

// Authority reports whether a manager reaches the external CAs.
func (c Client) Authority(ctx context.Context) (CAProbe, error) {
	return Ask[CAProbe](ctx, c, RouteAuthority.Request())
}

// Down stops the node and its tasks. The node may exit before it has answered, which is an error of the connection.
func (c Client) Down(ctx context.Context) (stopped DownResponse, err error) {
	response, err := c.Open(ctx, RouteDown.Request(), nil)
	if err != nil {
		return stopped, err
	}
	defer response.Close()
	_ = json.NewDecoder(response).Decode(&stopped) // it is empty if nothing is left running
	return stopped, nil
}

// Backup returns the state of the swarm, sealed with the key in how, a secrets.ArchiveKey as JSON. The caller closes
// it.
func (c Client) Backup(ctx context.Context, how []byte) (io.ReadCloser, error) {
	return c.Open(ctx, RouteBackup.Request(), how)
}

// State returns the digest of a manager's own state, to compare it with the others'.
func (c Client) State(ctx context.Context) (StateDigest, error) {
	return Ask[StateDigest](ctx, c, RouteState.Request())
}

// Index returns the index of the leader's store. Without a leader the status is 503.
func (c Client) Index(ctx context.Context) (string, error) {
	response, err := c.Do(ctx, RouteIndex.Request(), nil)
	if err != nil {
		return "", err
	}
	return response.Header.Get(IndexHeader), response.Body.Close()
}

// Stats returns a manager's last measurement of the swarm.
func (c Client) Stats(ctx context.Context) (Stats, error) {
	return Ask[Stats](ctx, c, RouteStats.Request())
}

// ServiceStats returns the metrics of a service.
func (c Client) ServiceStats(ctx context.Context, service string) (ServiceHistory, error) {
	return Ask[ServiceHistory](ctx, c, RouteServiceStats.For(service))
}

// NodeStats returns the metrics of a node.
func (c Client) NodeStats(ctx context.Context, node string) (NodeHistory, error) {
	return Ask[NodeHistory](ctx, c, RouteNodeStats.For(node))
}

// Metrics returns the last measurement in Prometheus' text format. The caller closes it.
func (c Client) Metrics(ctx context.Context) (io.ReadCloser, error) {
	return c.Open(ctx, RouteMetrics.Request(), nil)
}

// NodeLog returns a node's log. tail is a number of lines, or empty for all. The caller closes it.
func (c Client) NodeLog(ctx context.Context, node, tail string, follow bool) (io.ReadCloser, error) {
	return c.Open(ctx, RouteNodeLog.For(node, "tail", tail, "follow", flag(follow)), nil)
}

// Program describes a node's binary, and with inspect also the installed file.
func (c Client) Program(ctx context.Context, node string, inspect bool) (Program, error) {
	return Ask[Program](ctx, c, RouteNodeProgram.For(node, "inspect", flag(inspect)))
}

// SendProgram sends a node a binary with this SHA-256 sum, which the node keeps for an Upgrade.
func (c Client) SendProgram(ctx context.Context, node, sum string, binary io.Reader) error {
	response, err := c.Do(ctx, RouteSendProgram.For(node, "sha256", sum), binary)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// RemovePrograms has a node remove the binaries that it has kept.
func (c Client) RemovePrograms(ctx context.Context, node string) error {
	return c.command(ctx, RouteRemovePrograms.For(node))
}

// Upgrade has a node begin to change to another binary. Program reports the outcome.
func (c Client) Upgrade(ctx context.Context, node string, u Upgrade) error {
	return c.command(ctx, RouteNodeUpgrade.For(node,
		"sha256", u.SHA256, "timeout", u.Timeout.String(), "drain-timeout", u.DrainTimeout.String()))
}

// TaskEngine returns the host for a client of Docker's that calls the engine of a task, with the dialer of c.Node. The
// task's container has the name "task" there.
func (c Client) TaskEngine(task string) string { return "tcp://" + c.taskAddr(task, "engine") }

func (c Client) taskAddr(task, rest string) string {
	return c.Host() + strings.Replace(RouteTaskPost.For(task).Path, "{path...}", rest, 1)
}

// DialTask connects to a port of a task. The caller reads from the reader, which may have the first bytes already.
func (c Client) DialTask(ctx context.Context, task string, port uint16) (net.Conn, io.Reader, error) {
	return c.hijack(ctx, c.taskAddr(task, "port/"+strconv.Itoa(int(port))))
}

// hijack sends a request whose connection then leads to a task.
func (c Client) hijack(ctx context.Context, addr string) (net.Conn, io.Reader, error) {
	request, err := http.NewRequestWithContext(ctx, RouteTaskPost.Method, "http://"+addr, nil)
	if err != nil {
		return nil, nil, err
	}
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"tcp"}}
	conn, err := c.Node.Dialer()(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	reader := bufio.NewReader(conn)
	var response *http.Response
	if err = request.Write(conn); err == nil {
		response, err = http.ReadResponse(reader, request)
	}
	if err == nil && response.StatusCode != http.StatusSwitchingProtocols {
		err = errorOf(request, response)
	}
	if err != nil {
		_ = conn.Close()
		return nil, nil, err
	}
	return conn, reader, nil
}

// DryRun reports which changes the leader would reject.
func (c Client) DryRun(ctx context.Context, r DryRunRequest) (DryRunResponse, error) {
	return call[DryRunResponse](onlyReading(ctx), c, RouteDryRun.Request(), r)
}

// Explain returns why the tasks of a service run where they do, or do not run: a sched.Explanation, as it was sent.
func (c Client) Explain(ctx context.Context, service string) (json.RawMessage, error) {
	return Ask[json.RawMessage](ctx, c, RouteExplain.For(service))
}

// Pinned returns the IDs of a node's tasks that no other node can run. A drain stops them last.
func (c Client) Pinned(ctx context.Context, node string) ([]string, error) {
	return Ask[[]string](ctx, c, RouteNodePinned.For(node))
}

// Rebalance spreads the replicas of a service evenly. The status is 400 for a service that is not replicated, and 409
// during an update, even a paused one, or another rebalancing.
func (c Client) Rebalance(ctx context.Context, service string) (RebalanceResponse, error) {
	return call[RebalanceResponse](ctx, c, RouteRebalance.For(service), nil)
}

// Runs returns the state of the jobs that run on a schedule or on request, by their IDs.
func (c Client) Runs(ctx context.Context) (map[string]state.Runs, error) {
	return Ask[map[string]state.Runs](ctx, c, RouteRuns.Request())
}

// RunsOf is Runs, but asks only if one of the services has a schedule.
func (c Client) RunsOf(ctx context.Context, services []swarm.Service) (map[string]state.Runs, error) {
	for i := range services {
		if state.Scheduled(&services[i].Spec) {
			return c.Runs(ctx)
		}
	}
	return nil, nil
}

// Run begins a run of a job that runs on a schedule or on request. The status is 400 for another service, and 409 while
// a run is in progress.
func (c Client) Run(ctx context.Context, service string) (state.Run, error) {
	return call[state.Run](ctx, c, RouteRun.For(service), nil)
}

// MoveIngress moves the ingress network to an IPv4 subnet, or to a free one if that is empty. The network has both
// subnets until the tasks in the old one are replaced, so published ports stay open. While it moves, a request without
// another subnet continues the move.
func (c Client) MoveIngress(ctx context.Context, subnet string) (IngressMove, error) {
	return call[IngressMove](ctx, c, RouteMoveIngress.Request("subnet", subnet), nil)
}

// CompareSecret reports whether a secret has this content.
func (c Client) CompareSecret(ctx context.Context, secret string, data []byte) (bool, error) {
	answer, err := call[SecretComparison](onlyReading(ctx), c, RouteCompareSecret.For(secret), data)
	return answer.Same, err
}

// Rotate gives a secret or a config new content, and updates the services that use it.
func (c Client) Rotate(ctx context.Context, k state.Kind, name string, data []byte) (RotateResponse, error) {
	route := RouteRotateConfig
	if k == state.KindSecret {
		route = RouteRotateSecret
	}
	return call[RotateResponse](ctx, c, route.For(name), data)
}

// Volumes lists the volumes of all nodes, and the cluster volumes. The filters are name, driver, label, dangling and
// node. Errors of single nodes are warnings in the list.
func (c Client) Volumes(ctx context.Context, f filters.Args) (VolumeList, error) {
	return c.volumes(ctx, RouteVolumes, f)
}

// VolumesWithSizes is Volumes with UsageData, as far as the nodes have measured it.
func (c Client) VolumesWithSizes(ctx context.Context, f filters.Args) (VolumeList, error) {
	return c.volumes(ctx, RouteVolumes, f, "size", "1")
}

// PruneVolumes removes unused volumes of all nodes, and lists them. The filters are all, label, label! and node.
func (c Client) PruneVolumes(ctx context.Context, f filters.Args) (VolumeList, error) {
	return c.volumes(ctx, RoutePruneVolumes, f)
}

func (c Client) volumes(ctx context.Context, route *Route, f filters.Args, query ...string) (VolumeList, error) {
	text, err := filters.ToJSON(f)
	if err != nil {
		return VolumeList{}, err
	}
	return call[VolumeList](ctx, c, route.Request(append(query, "filters", text)...), nil)
}

// CreateVolume creates a volume on a node.
func (c Client) CreateVolume(ctx context.Context, node string, o volume.CreateOptions) (SwarmVolume, error) {
	return call[SwarmVolume](ctx, c, RouteCreateVolume.Request("node", node), o)
}

// RemoveVolume removes a volume. node may be empty unless several nodes have such a volume. The status is 409 if a
// container uses it, or a service has data in it.
func (c Client) RemoveVolume(ctx context.Context, name, node string, force bool) error {
	return c.command(ctx, RouteRemoveVolume.For(name, "node", node, "force", flag(force)))
}
