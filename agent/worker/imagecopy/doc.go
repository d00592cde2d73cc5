// Package imagecopy copies images between the engines of the swarm, so that no registry is needed: all nodes can run
// what one of them has built or loaded.
//
// Each node serves the others at port 2379 of its mesh address. WireGuard authenticates the calling node; tasks and
// other machines cannot reach the port. These are the requests:
//
//	GET /v1/find?name=shop:1       which image does the name refer to? Only managers answer, and only their answers
//	                               count: the ID, which is a hash of the content. A worker gets an answer for the
//	                               images of its tasks.
//	GET /v1/contents/sha256:…      the image's configuration and manifests, and the sizes of its layers. Every node
//	                               that has the image answers this request and the next two.
//	GET /v1/layers/sha256:…?layer=DIGEST@OFFSET
//	                               the rest of some of that image's layers, in one zstd stream.
//	GET /v1/images/sha256:…        the whole image, in the format of the engine's save. It is for disks without room
//	                               for single layers.
//	POST /v1/keep?id=…&name=…      a manager asks the node to copy an image that only one node has.
//	POST /v1/prefetch?id=…&name=…  the same for the image of an update that has not reached the node yet.
//	GET /v1/needed?key=…           does a service need the image with one of these digests or names? Managers answer.
//	GET /v1/off-site/sha256:…      is the image in the swarm's backups? Below this path, a manager serves contents,
//	                               layers and images from the off-site store, whose key workers lack.
//
// So a node can get an image if it knows the full ID, and it learns the IDs of the images that its tasks run or that it
// keeps. It does not matter which node sends the image. The receiver follows the hashes from the ID, verifies each
// layer, and writes the engine's archive itself. Of a whole archive, repack passes on exactly that one image, without
// names, and the engine verifies the layers.
//
// A tag means the image that got it last. Managers read that from the swarm's record (state.Image), unless their engine
// shows that a user has moved the tag since. The asking node takes the newest of their answers.
//
// The ID is the hash of the image's configuration, or of its manifest if the engine has containerd's store. An engine
// of the other kind gives the image an ID of its own. In that case the requested ID becomes a tag (Tag), by which
// Lookup finds the image.
//
// Copy asks managers first, then other nodes. A node serves a few transfers at a time. Nodes that have to wait learn
// which nodes already have the image, so that an image spreads as a tree. A source that is silent or ends early is
// replaced by the next, which goes on at the same byte: layers wait in a directory until all have arrived. One transfer
// at a time works on an image or a layer, and the others wait for its result.
//
// Docker's classic store writes a whole image to disk before its save sends the first byte. Only a push reads single
// layers. So a node that has just built a large image lists its layers in the answer to HEAD, the receiver says with
// ?omit=N how many of the lowest it has, and the node has Docker push the image to a short-lived registry on 127.0.0.1.
// That registry claims to have the lower layers. Docker asks only about layers that it has pushed or pulled before, so
// the first save of an image is followed by a push in the background. If a push fails or is slow, the node saves.
//
// Not here: pulling from registries, and sharing one transfer between all tasks that wait for an image
// (agent/worker/executor/image_fetch.go). A failed pull ends the task, and sched/backoff.go decides when the next task
// tries again.
//
// Start with exchange.go. copy.go is the receiving side, serve.go the sending one, and find.go says which image a name
// means. agent/node/imageupkeep decides which images a node needs.
package imagecopy
