// Package sim simulates the whole control loop at size: a thousand nodes and more on one machine, with everything
// between a service's spec and a node's tasks as in the product. Only the insides of the nodes are simulated.
//
// Real are the three managers (manager.New, with default timeouts and the log on disk), the sessions (rpc streams over
// TLS on loopback, with an address per node), and on each node the session's client and the worker. Simulated are the
// executor, whose containers are map entries that need a few milliseconds to prepare, start and stop; the failures of
// such steps, injected by name; and the loss of machines, whose links are interrupted, or which crash. Nodes do not
// decode what they receive about others' tasks, which would need a thousand machines. A few witnesses do, and are
// compared with the store at the end.
//
// Two things take longer than in reality. There is no mesh, so nodes have to find a new leader without its
// announcement. And the kernel acknowledges packets even for a lost node, so it gets up to dispatch.MaxSilence.
//
// The managers and the checks run in the process of the test, and the nodes in another one (nodes_test.go). So the
// processor time and memory of managers and nodes are measured separately. The nodes share a link of limited rate
// (link_test.go).
//
// TestControlLoop runs one scenario (scenario_test.go): services with virtual IPs and published ports, the loss of a
// tenth of the nodes, their return, and a rolling update during which nodes are lost and the leader dies. Every commit
// of every manager is audited (audit_test.go), and so are the running tasks (world_test.go). The default size is that
// of an ordinary test. Flags make it larger (options_test.go), and -report writes the measurements. With -strict, as in
// `make sim`, a needless election or a live node that is given up fails the test.
package sim
