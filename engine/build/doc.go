// Package build builds images from Dockerfiles, in the built-in engine: what POST /build asks for.
//
// A build reads its whole request first, and then waits for its turn: one runs at a time. It plans all steps
// (engine/build/dockerfile) and gets the base images, so what cannot work is refused before a step runs. The
// stages then run one after another. COPY, ADD and WORKDIR write their layer directly (engine/build/layer),
// and RUN gets its own from a Runner, which the engine implements.
//
// The cache is in the image store: each step that may change files leaves an image that is not listed, under a key. The
// key is a digest of the layers below, the instruction with its variables expanded, the content that it reads, and the
// request's hosts and limits. It has neither secrets nor proxies. Times in the result are those of its steps, so the
// same steps give the same image.
//
// A build that fails keeps the steps that were complete, and nothing else. The cache is pruned between builds. A
// build that fills the disk empties the cache, and runs once more if that has made room.
//
// Secrets stay in memory, and their values are masked in the output of commands.
//
// Start with job.go, which is one build. stack.go limits a deployer's build, and outer.go builds for Docker or Podman.
package build
