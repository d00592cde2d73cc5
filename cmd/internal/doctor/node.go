package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent"
	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/node/config"
	"github.com/meshswarm/meshswarm/cmd/internal/checkup"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
	"github.com/meshswarm/meshswarm/cmd/internal/nodelock"
	"github.com/meshswarm/meshswarm/cmd/internal/output"
	"github.com/meshswarm/meshswarm/engine"
)

// findEngine describes the engine that runs the tasks: the one that --docker-host names, or else the node's. The node
// itself knows best which one that is.
func (d *doctor) findEngine(ctx context.Context) (addr string, info agent.Engine, err error) {
	return engineAt(ctx, cmp.Or(d.namedEngine(ctx), config.EngineAddr(d.p.Address(), ""), client.DefaultDockerHost))
}

// namedEngine is the address of the engine that --docker-host names, or that the node uses; "" if the node's next start
// chooses one.
func (d *doctor) namedEngine(ctx context.Context) string {
	if d.engine != "" {
		return d.engine
	}
	var own api.EngineAddr
	if strings.HasPrefix(d.p.Address(), "unix://") { // otherwise the node is on another machine
		if node, err := d.p.Client(); err == nil {
			own, _ = api.New(node).Engine(ctx) // the node may not run
		}
	}
	return cmp.Or(own.Addr, config.EngineOf(d.dataDir))
}

func engineAt(ctx context.Context, host string) (addr string, info agent.Engine, err error) {
	engine, err := config.EngineClient(host)
	if err != nil {
		return host, info, err
	}
	defer engine.Close()
	info, err = agent.AskEngine(ctx, engine)
	return engine.DaemonHost(), info, err
}

func rootlessEngine(info agent.Engine) bool {
	return slices.ContainsFunc(info.SecurityOptions,
		func(o string) bool { return strings.HasPrefix(o, "name=rootless") })
}

func (d *doctor) checkEngine(ctx context.Context) []finding {
	const check = "engine"
	addr, info, err := d.findEngine(ctx)
	switch noStart := d.checkStart(ctx, err == nil); {
	case noStart != nil:
		return noStart
	case err != nil && d.canUseBuiltin(ctx):
		return oneFinding(check, stateOK, "", "none answers at %s: a node runs its containers on the built-in engine",
			addr)
	case errors.Is(err, os.ErrPermission):
		return oneFinding(check, stateBroken, "start a rootless engine (below), or sudo usermod -aG docker $USER and "+
			"log in again: that makes this account as powerful as root",
			"%s is not accessible to this account", addr)
	case err != nil && d.isStoppedWithNode(ctx):
		return oneFinding(check, stateOK, "", "built in: it starts with the node")
	case err != nil:
		return oneFinding(check, stateBroken, "start it, install one, or name it with --docker-host",
			"none answers at %s: %v", addr, err)
	}
	return append(oneFinding(check, stateOK, "", "%s", describeEngine(addr, info)),
		engineLimits(info, hybridCgroups())...)
}

// canUseBuiltin reports whether a node that finds no engine would run its containers on the built-in one.
func (d *doctor) canUseBuiltin(ctx context.Context) bool {
	return d.namedEngine(ctx) == "" && config.EngineAddr(d.p.Address(), "") == ""
}

// isStoppedWithNode reports whether the engine is the built-in one of a node that does not run.
func (d *doctor) isStoppedWithNode(ctx context.Context) bool {
	last, _ := nodelock.LastOwner(d.dataDir) // there may be none
	return d.namedEngine(ctx) == config.BuiltinAddr(d.dataDir) && !last.Runs(ctx)
}

func describeEngine(addr string, info agent.Engine) string {
	product, kind := "Docker", "as root"
	limits := "limits by " + info.CgroupDriver
	switch {
	case info.Podman:
		product = "Podman"
	case agent.IsBuiltin(info):
		product = "built in,"
	}
	if rootlessEngine(info) {
		kind = "rootless"
	}
	switch {
	case agent.IsBuiltin(info) && !info.CPUCfsQuota:
		limits = "memory and process limits, but no CPU limits"
	case info.CgroupDriver == "" || info.CgroupDriver == "none":
		limits = "no CPU or memory limits"
	}
	return fmt.Sprintf("%s %s at %s, %s, %s, images on %s", product, info.ServerVersion, addr, kind,
		limits, info.Driver)
}

// hybridCgroups reports whether the machine has both versions of control groups mounted.
func hybridCgroups() bool {
	_, err := os.Stat("/sys/fs/cgroup/unified/cgroup.controllers")
	return err == nil
}

// engineLimits are restrictions of an engine that does answer.
func engineLimits(info agent.Engine, hybrid bool) (out []finding) {
	const check = "engine"
	if info.Podman && hybrid && info.DefaultRuntime == "crun" {
		out = append(out, finding{
			Check: check, State: stateBroken,
			Found: "crun cannot start containers on a machine with both versions of control groups",
			Fix:   "install runc, and write runtime = \"runc\" under [engine] in ~/.config/containers/containers.conf",
		})
	}
	if info.Driver == "vfs" {
		out = append(out, finding{
			Check: check, State: stateLimited,
			Found: "vfs copies a whole image for each container: tasks start late and fill the disk",
			Fix:   "start the engine with --storage-driver overlay2, or fuse-overlayfs where the kernel refuses that",
		})
	}
	return out
}

// checkDevice says which kind of network device tasks use. The device is opened by the engine's account.
func (d *doctor) checkDevice(ctx context.Context) []finding {
	const check, path = "task device", "/dev/net/tun"
	if d.usesBuiltin(ctx) {
		if c, err := config.ChoiceOf(d.dataDir); err == nil && (c.Runtime == "" || engine.IsPlain(c.Runtime)) {
			return nil // its tasks have no device of the kernel
		}
	}
	if _, err := os.Stat(path); err != nil {
		fix := "sudo modprobe tun"
		if inContainer() {
			fix = "start the container with --device " + path
		}
		return oneFinding(check, stateLimited, fix, "veth with packet sockets, because there is no %s: somewhat "+
			"slower", path)
	}
	_, info, err := d.findEngine(ctx)
	opensAsAccount := err != nil || rootlessEngine(info)
	if opensAsAccount && !canOpen(path) {
		return oneFinding(check, stateLimited, "sudo chmod 0666 "+path,
			"veth with packet sockets, because %s is not accessible to this account: somewhat slower", path)
	}
	return oneFinding(check, stateOK, "", "TUN")
}

// checkNode requests the node's view of its swarm, and which other nodes it reaches.
func (d *doctor) checkNode(ctx context.Context) []finding {
	const check = "node"
	node, err := d.p.Client()
	if err != nil {
		return oneFinding(check, stateBroken, "", "%v", err)
	}
	info, err := node.Info(ctx)
	if err != nil {
		if client.IsErrConnectionFailed(err) {
			if _, err := os.Stat(filepath.Join(d.dataDir, "node.json")); err == nil && !config.HasLeft(d.dataDir) {
				return oneFinding(check, stateBroken, "meshswarm up --detach",
					"this machine is part of a swarm, but its node is not running")
			}
			return append(oneFinding(check, stateOK, "", "none runs at %s", d.p.Address()),
				checkPortsFree(command.ControlPort, config.DefaultDataPathPort, d.findNeighbours(ctx))...)
		}
		return oneFinding(check, stateBroken, "", "%v", err)
	}
	s := info.Swarm
	switch {
	case s.LocalNodeState == swarm.LocalNodeStateInactive:
		return oneFinding(check, stateOK, "", "runs, and is not part of a swarm")
	case s.LocalNodeState == swarm.LocalNodeStateLocked:
		return oneFinding(check, stateBroken, "meshswarm swarm unlock", "the swarm is locked")
	case s.LocalNodeState != swarm.LocalNodeStateActive:
		return oneFinding(check, stateBroken, "", "%s: %s", s.LocalNodeState, s.Error)
	case !s.ControlAvailable:
		return append(d.checkLeaderless(ctx, node, s), d.checkPeers(ctx, node)...)
	}
	found := oneFinding(check, stateOK, "", "manager %s at %s, %d %s in the swarm", s.NodeID, s.NodeAddr, s.Nodes,
		output.Plural(s.Nodes, "node"))
	// All at once: managers without a leader may use up the time.
	var managers, signers, peers []finding
	var all sync.WaitGroup
	all.Go(func() { managers = checkQuorum(ctx, node) })
	all.Go(func() { signers = checkSigners(ctx, node) })
	all.Go(func() { peers = d.checkPeers(ctx, node) })
	all.Wait()
	return slices.Concat(found, managers, signers, peers)
}

// checkLeaderless checks a node that cannot answer for the swarm: a worker, or a manager that came back and found no
// majority.
func (d *doctor) checkLeaderless(ctx context.Context, node *client.Client, s swarm.Info) []finding {
	const check = "node"
	switch {
	case d.node.ProxyError != "":
		return oneFinding(check, stateBroken, "if the managers run, restart the node with the right HTTPS_PROXY, or "+
			"an empty one", "%s cannot reach any manager: %s", s.NodeID, d.node.ProxyError)
	case command.IsManager(ctx, node):
		return noLeaderFinding(ctx, node, check, fmt.Sprintf("manager %s at %s, without a majority of the "+
			"managers: nothing can be changed", s.NodeID, s.NodeAddr))
	case d.node.NoLeader:
		return oneFinding(check, stateLimited, "start the managers, and let TCP through to them",
			"worker %s at %s, without a connection to a leader: none of its tasks is changed or replaced, "+
				"and `meshswarm status` lists those that do not run",
			s.NodeID, s.NodeAddr)
	}
	return oneFinding(check, stateOK, "", "worker %s at %s", s.NodeID, s.NodeAddr)
}

// noLeaderFinding describes a manager without a leader. ifMissing is the text unless enough managers run.
func noLeaderFinding(ctx context.Context, node *client.Client, check, ifMissing string) []finding {
	managers, _ := api.New(node).Managers(ctx) // without an answer, ifMissing has to do
	if text := health.OldManagers(managers); text != "" {
		return oneFinding(check, stateBroken, health.OldManagersRemedy, "the swarm %s", text)
	}
	if health.MajorityRuns(managers) {
		return oneFinding(check, stateBroken, health.ElectionRemedy, "enough managers run, but no leader answers")
	}
	return oneFinding(check, stateBroken, command.LostMajority, "%s", ifMissing)
}

// checkSigners checks the external CA, if the managers do not sign certificates themselves.
func checkSigners(ctx context.Context, node *client.Client) []finding {
	const check = "certificates"
	probe, err := api.New(node).Authority(ctx)
	if err != nil {
		return nil // a problem that other checks find
	}
	var out []finding
	for _, s := range probe.Servers {
		if s.Err == "" {
			out = append(out, finding{Check: check, State: stateOK, Found: "signed by " + s.URL})
			continue
		}
		out = append(out, finding{
			Check: check, State: stateLimited,
			Found: fmt.Sprintf("%s, which signs them, cannot be reached: %s. Existing ones stay valid, "+
				"the first until %s; without a server no node can join",
				s.URL, s.Err, probe.Expires.Local().Format(time.DateTime)),
			Fix: "start it, or name another with meshswarm swarm update --external-ca",
		})
	}
	return out
}

// checkQuorum checks how many managers may fail, whether all nodes run the same version, and whether they accept tasks.
func checkQuorum(ctx context.Context, node *client.Client) []finding {
	const check = "managers"
	nodes, err := node.NodeList(ctx, swarm.NodeListOptions{})
	if err != nil {
		return noLeaderFinding(ctx, node, check, err.Error())
	}
	var found []finding
	for _, f := range checkup.CheckSwarm(nodes) {
		found = append(found, finding(f))
	}
	return found
}

func (d *doctor) checkPeers(ctx context.Context, node *client.Client) []finding {
	const check = "mesh"
	peers, err := api.New(node).Peers(ctx, api.ProbeOptions{})
	if err != nil {
		if self, err := api.New(node).Self(ctx); err == nil && self.Role == access.Viewer {
			return nil // only admins may ask
		}
		return oneFinding(check, stateBroken, "", "%v", err)
	}
	var out []finding
	var slowest time.Duration
	reached, relayed := 0, 0
	for _, p := range peers {
		switch {
		case p.Err == "":
			reached++
			slowest = max(slowest, p.Took)
			if p.Relay != "" {
				relayed++
			}
		case p.Addr == "":
			out = append(out, finding{
				Check: check, State: stateLimited, Found: p.Hostname + " has joined, but its node never started",
				Fix: "start it, or meshswarm node rm --force " + p.Hostname,
			})
		case p.Down:
			out = append(out, finding{
				Check: check, State: stateLimited, Found: fmt.Sprintf("%s (%s) is down", p.Hostname, p.Addr),
				Fix: "start it, or meshswarm node rm " + p.Hostname,
			})
		default:
			fix := "let UDP through between the two machines, or TCP from both to one manager"
			if d.node.NoLeader { // no leader could mark it as down
				fix = "start it if it is not running; otherwise " + fix
			}
			out = append(out, finding{
				Check: check, State: stateBroken, Fix: fix,
				Found: fmt.Sprintf("%s does not answer at UDP %s: %s", p.Hostname, p.Addr, p.Err),
			})
		}
	}
	if len(peers) == 0 {
		return oneFinding(check, stateOK, "", "no other nodes")
	}
	if relayed > 0 {
		out = append(out, finding{
			Check: check,
			State: stateLimited,
			Found: fmt.Sprintf("reaches %d other %s only through managers, which is slower", relayed,
				output.Plural(relayed, "node")),
			Fix: "meshswarm doctor network shows which, and what would help",
		})
	}
	if reached > 0 {
		out = append(out, finding{
			Check: check,
			State: stateOK,
			Found: fmt.Sprintf("reaches %d other %s, the slowest in %s", reached, output.Plural(reached, "node"),
				slowest.Round(100*time.Microsecond)),
		})
	}
	return out
}
