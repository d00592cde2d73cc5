// Package node has no code. The packages below it are the parts of a node that belong to no single feature. Package
// agent connects them.
//
//	ctxhttp    serves HTTP until a context ends, and waits for the handlers
//	datadir    names the files in the data directory, and reads and writes the sealed ones
//	dataplane  connects netstack and mesh, applies the assignments to them, and attaches and drains tasks
//	facts      collects what the node reports about itself to the leader
//	fdpass     passes file descriptors over unix sockets
//	helpersock connects the node with a helper process in a container
//	host       finds the machine's addresses and routes, and the ports that the node may open
//	leave      stops the node in order, or ends its membership
//	listen     opens the API's socket and TCP address, and the metrics addresses
//	meshport   lists the TCP ports at a node's mesh address, and serves HTTP on them
//	orphans    handles containers that other nodes have left in the engine
//	owners     records a file's owner and mode in an extended attribute, for accounts with a single user ID
//	space      keeps room on the node's disks, and says what takes it
//	usage      reads the resource usage of the machine, a control group or a process
package node
