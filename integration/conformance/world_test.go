package conformance

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// The machines. Clients from outside connect to the entry node or to the router.
const (
	outside      = iota // the switch
	remoteNode          // the manager
	entryNode           // a worker
	router              // has the kernel's NAT
	behindRouter        // stands for a container on Docker's bridge
)

const entryIPv6 = "fd88::2"

// Outside clients reach the entry node's address entryForOverlap from overlappingClient, which is in the subnet of the
// ingress network.
const entryForOverlap, overlappingClient = "192.0.2.2", "10.232.0.200"

// world has a swarm of two nodes, the kernel's NAT, and the ends of all paths.
type world struct {
	*lab.Machines
	ends map[string]ends
}

func newWorld(t *testing.T) *world {
	skiptest.Program(t, "nft", "nftables")
	w := &world{Machines: lab.NewMachinesWithEngines(t, behindRouter), ends: map[string]ends{}}
	w.addKernelPaths(t)
	w.startSwarm(t)
	w.addSwarmPaths(t)
	w.addOverlap()
	w.awaitPaths(t)
	return w
}

// addOverlap must follow the creation of the networks, which avoid the machines' routes.
func (w *world) addOverlap() {
	peer, entry := w.name(outside), w.name(entryNode)

	w.IP("-n", entry, "addr", "add", entryForOverlap+"/32", "dev", "eth0")
	w.IP("-n", entry, "route", "add", overlappingClient, "dev", "eth0")
	w.IP("-n", peer, "addr", "add", overlappingClient+"/32", "dev", "switch")
	w.IP("-n", peer, "route", "add", entryForOverlap, "dev", "switch", "src", overlappingClient)
}

func (w *world) name(machine int) string { return fmt.Sprint(w.Tag, "-", machine) }

func (w *world) namespace(machine int) namespace { return namespace("/run/netns/" + w.name(machine)) }

func addrOf(machine int) netip.Addr { return netip.MustParseAddr(lab.MachineAddr(machine)) }

// outsideAddr is the address of the switch.
var outsideAddr = addrOf(254)

// addKernelPaths connects a machine to the router with a veth pair, and translates addresses as Docker does.
func (w *world) addKernelPaths(t *testing.T) {
	const gateway, container = "172.17.0.1", "172.17.0.2"
	inner, nat := w.name(behindRouter), w.name(router)
	w.IP("-n", inner, "link", "del", "eth0")
	w.IP("-n", inner, "link", "add", "eth0", "type", "veth", "peer", "name", "inner", "netns", nat)
	w.IP("-n", nat, "addr", "add", gateway+"/24", "dev", "inner")
	w.IP("-n", nat, "link", "set", "inner", "up")
	w.IP("-n", inner, "addr", "add", container+"/24", "dev", "eth0")
	w.IP("-n", inner, "link", "set", "eth0", "up")
	w.IP("-n", inner, "route", "add", "default", "via", gateway)
	rules := `table ip nat {
		chain inbound { type nat hook prerouting priority -100; iif eth0 meta l4proto { tcp, udp } dnat to %s; }
		chain outbound { type nat hook postrouting priority 100; oif eth0 masquerade; }
	}`
	w.IP("netns", "exec", nat, "nft", fmt.Sprintf(rules, container))
	forward := func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }
	if err := w.namespace(router).do(forward); err != nil {
		t.Fatal(err)
	}
	peer, task := w.namespace(outside), w.namespace(behindRouter)
	w.ends[kernelInbound] = ends{client: peer, server: task, to: addrOf(router)}
	w.ends[kernelOutbound] = ends{client: task, server: peer, to: outsideAddr, masquerade: addrOf(router)}
}

func (w *world) startSwarm(t *testing.T) {
	w.IP("-n", w.name(outside), "addr", "add", "fd88::254/64", "dev", "switch", "nodad")
	w.IP("-n", w.name(entryNode), "addr", "add", entryIPv6+"/64", "dev", "eth0", "nodad")
	w.WithoutPrivileges()
	for _, node := range []int{remoteNode, entryNode} {
		w.Nodes[node-1].Flags = []string{"--advertise-addr", lab.MachineAddr(node)}
	}
	w.Start(remoteNode)
	// No pause of a busy machine may move the tasks.
	w.On(remoteNode, "swarm", "update", "--dispatcher-heartbeat", "1m",
		"--web-http-port", lab.HTTPPort, "--web-https-port", lab.HTTPSPort)
	w.Join(entryNode, "worker", lab.MachineAddr(remoteNode)+":2377")
	lab.ImportImage(t, w.Nodes[remoteNode-1].Host, images.Probe) // the worker copies it
	w.On(remoteNode, "network", "create", "app")
}

// addSwarmPaths starts the tasks. Their program plays no part: they only provide network namespaces.
func (w *world) addSwarmPaths(t *testing.T) {
	w.createService("near", entryNode, slices.Concat(publishFlags(meshNear, "ingress"),
		publishFlags(meshIPv6, "ingress"), publishFlags(hostMode, "host"), siteFlags(siteNear)))
	w.createService("far", remoteNode, slices.Concat(publishFlags(meshFar, "ingress"), siteFlags(siteFar)))
	lab.ExpectProblem(t, health.CodeTaskTrouble, "near", "far") // their sites have a server only during a trial
	lab.ExpectProblem(t, health.CodeSubnetOverlap)              // overlappingClient
	w.createService("client", entryNode, nil)
	near, far := w.awaitTask(t, "near", entryNode), w.awaitTask(t, "far", remoteNode)
	client := w.awaitTask(t, "client", entryNode)

	peer, entry := w.namespace(outside), addrOf(entryNode)
	w.ends[taskNear] = ends{client: client.namespace, server: near.namespace, to: near.addr}
	w.ends[taskFar] = ends{client: client.namespace, server: far.namespace, to: far.addr}
	w.ends[vip] = ends{client: client.namespace, server: far.namespace, to: far.vip}
	w.ends[meshNear] = ends{client: peer, server: near.namespace, to: entry}
	w.ends[meshFar] = ends{client: peer, server: far.namespace, to: entry}
	w.ends[meshIPv6] = ends{client: peer, server: near.namespace, to: netip.MustParseAddr(entryIPv6)}
	w.ends[hostMode] = w.ends[meshNear]
	w.ends[egress] = ends{client: client.namespace, server: peer, to: outsideAddr, masquerade: entry}
	w.ends[siteNear] = w.ends[meshNear]
	w.ends[siteFar] = w.ends[meshFar]
}

func publishFlags(path, mode string) (flags []string) {
	p := pathNamed(path)
	for port := p.firstPort(); port <= p.lastPort(); port++ {
		for _, protocol := range []string{"tcp", "udp"} {
			flags = append(flags,
				fmt.Sprintf("--publish=published=%d,target=%[1]d,protocol=%s,mode=%s", port, protocol, mode))
		}
	}
	return flags
}

// siteFlags gives each port a site, whose path is the port's number.
func siteFlags(path string) (flags []string) {
	p := pathNamed(path)
	for port := p.firstPort(); port <= p.lastPort(); port++ {
		flags = append(flags, fmt.Sprintf("--web=%s/%d:%[2]d,http", addrOf(entryNode), port))
	}
	return flags
}

func (w *world) createService(name string, node int, flags []string) {
	create := []string{
		"service", "create", "--detach", lab.Unwatched, "--name", name, "--network", "app",
		"--constraint", fmt.Sprint("node.hostname==node", node), "--stop-grace-period", "0s",
	}
	w.On(remoteNode, slices.Concat(create, flags, []string{images.Probe})...)
}

// task is the only task of a service, with its addresses in the network "app".
type task struct {
	namespace namespace
	addr, vip netip.Addr
}

func (w *world) awaitTask(t *testing.T, service string, node int) (found task) {
	manager := w.Nodes[remoteNode-1].API
	lab.Eventually(t, 2*time.Minute, "the task of "+service, func() error {
		s, _, err1 := manager.ServiceInspectWithRaw(t.Context(), service, swarm.ServiceInspectOptions{})
		tasks, err2 := manager.TaskList(t.Context(), swarm.TaskListOptions{})
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		i := slices.IndexFunc(tasks, func(task swarm.Task) bool {
			return task.ServiceID == s.ID && task.Status.State == swarm.TaskStateRunning
		})
		if i < 0 {
			return errors.New(w.On(remoteNode, "service", "ps", "--no-trunc", service))
		}
		c, err := w.Nodes[node-1].API.ContainerInspect(t.Context(), tasks[i].Status.ContainerStatus.ContainerID)
		if err != nil {
			return err
		}
		found.namespace = namespace(fmt.Sprintf("/proc/%d/ns/net", c.State.Pid))
		found.addr, found.vip = addressesOf(&tasks[i], &s)
		return nil
	})
	return found
}

func addressesOf(task *swarm.Task, service *swarm.Service) (addr, vip netip.Addr) {
	for _, attachment := range task.NetworksAttachments {
		for _, v := range service.Endpoint.VirtualIPs {
			if attachment.Network.Spec.Name == "app" && v.NetworkID == attachment.Network.ID {
				addr = netip.MustParsePrefix(attachment.Addresses[0]).Addr()
				vip = netip.MustParsePrefix(v.Addr).Addr()
			}
		}
	}
	return addr, vip
}

// awaitPaths waits until each path carries a connection.
func (w *world) awaitPaths(t *testing.T) {
	for _, p := range paths {
		tr := &trial{t: t, path: p, ends: w.ends[p.name], port: p.lastPort()}
		client, server := tr.connect(webSocket)
		tr.must(errors.Join(client.Close(), server.Close()))
	}
}

// killAgent sends SIGKILL to a node's agent, starts the node again, and waits until it serves.
func (w *world) killAgent(t *testing.T, node int) {
	w.KillAgent(node)
	w.Start(node)
	w.awaitPaths(t)
}
