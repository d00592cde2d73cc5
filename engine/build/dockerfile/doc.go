// Package dockerfile turns a Dockerfile into a plan: the stages that the target needs, each with its steps and the
// configuration of its image. It does no IO, and starts no goroutine.
//
// BuildKit's parser reads the text, and BuildKit's behaviour defines what it means. All variables are expanded here, so
// a step is complete, and can be the key of a cache. What a build cannot do is an error of the plan, with its line:
// nothing has run by then. Stages that the target does not need are only parsed.
//
// Not here: files, images and containers (engine/build).
//
// Start with plan.go, which has the types of a plan. config.go has the instructions that change the configuration, and
// steps.go those that change files.
package dockerfile
