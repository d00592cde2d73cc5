// Package imagestore stores the images of a node that has no other container engine: it pulls them from registries,
// reads and writes archives, and unpacks their layers for the node's runtime.
//
// Everything is in one directory:
//
//	lock            locked by the process that owns the store
//	images.json     the images with their names; an image exists when it is here
//	blobs/sha256/…  manifests, configurations and layers as they came, each named after its digest
//	rootfs/…        an EROFS file for each list of layers; an earlier version may have stored directories, too
//	layers/…        a directory for each unpacked layer, named after the layers up to it and its files' owners
//	tmp/…           what operations are working on; removed when the store is opened
//
// Everything is stored once for all images that have it, and is removed with the last of them. An image has one of two
// forms:
//
//   - Open is for gVisor. An image has its layers as they came, and a root file system of its own.
//   - OpenShared is for runtimes in the machine's kernel. Layers are lower directories of overlays, and their blobs are
//     removed. Each keeps its archive's headers, so the archive can be made again with its digest, and a list of its
//     files with the owners that the image gives them. An image's top layer is the store's own, with the mount points.
//
// Either store makes what it needs of the other form. Only the second converts: an image gives up its blobs, its root
// file system and layers with other owners when its top layer is on the disk. Those in use by containers stay longer.
//
// Files may belong to other IDs of the account's range, or be closed to their owner. So an account arranges and reads
// them by starting this program as root of a user namespace.
//
// Each step of a build is an image, too, which is not listed and is found by a key: these are the build cache. A step
// gets its EROFS file only when that is read, by appending to the file of an earlier step.
//
// Operations run concurrently. Two that need the same file or directory share the work. Each holds the files
// that it needs until it ends, and what no image needs then is removed: an operation that fails leaves nothing behind.
// Only a pull that the registry has failed keeps its finished layers, for an hour or until the disk needs the space.
// One mutex guards the list of images and the files that operations hold, because both decide what may be removed. It
// is not held during downloads, while layers are read (type directory), or while large files are removed.
//
// Digests are compared when a blob arrives, when its content is unpacked, when it is saved, and for manifests and
// configurations each time that the store is opened. A whole image is checked in the background (RunChecks), and when a
// pull or a load brings it again and its files look changed, which repairs it. The start of a container checks nothing.
//
// Not here: which images a node should have (agent/worker/executor), copies from other nodes (agent/worker/imagecopy),
// containers (engine).
//
//	store.go      the store and its index; space.go: what is kept and counted; operation.go: shared work, new files
//	names.go      names, tags, removal in Docker's way
//	pull.go       pulling an image; push.go: sending one to its registry
//	client.go     what a name means in a registry, and the manifests that need no second download
//	source.go     mirrors; registry.go: requests to a registry; transport.go: their TLS, retries and limits
//	              token_server.go: token servers at private addresses
//	load.go       reading archives of images; save.go: writing them; import.go: archives of files
//	              single_layers.go: layers for other nodes, and archives without the lower ones
//	checkpoint.go the lower layers in a root file system; recycle.go: the next version of the image begins with them
//	layer.go      decompressing layers; tree.go: merging them; erofs.go: the root file system's format
//	shared.go     unpacked layers; stack.go: what each one has; split.go: their archives; owners.go: work as root
//	check.go      finding damage; check_round.go: in all images; suspect.go: its signs; repair.go: replacing it
//	files.go      reading an image's files; unpack.go: copying them to a directory
//	steps.go      the steps of builds; stage.go: their files; append.go: their root file systems
//	              steps_base.go: base images that are in the cache alone; steps_space.go: its size, and pruning
package imagestore
