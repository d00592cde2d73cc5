// Package node has no code. The packages below it are the parts of a node that belong to no single feature. Package
// agent connects them.
//
//	binary       manages the files of the node's own binary
//	config       has the node's flags, and what a restart remembers
//	datadir      names the files in the data directory
//	dataplane    connects netstack and mesh, applies the assignments to them, and attaches and drains tasks
//	diskspace    keeps room on the node's disks, and says what takes it
//	facts        collects what the node reports about itself to the leader
//	handover     passes messages and open sockets between the processes of one node
//	hostnet      finds the machine's addresses and routes, and the ports that the node may open
//	imageupkeep  decides which images the node has to keep
//	leave        stops the node in order, or ends its membership
//	listen       opens the API's socket and TCP address, and the metrics addresses
//	orphans      handles containers that other nodes have left in the engine
//	parent       is the process that runs the agent, and replaces it in an upgrade
//	stats        measures what tasks and nodes use
package node
