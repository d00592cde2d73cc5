// Package converge waits until a service's tasks run, or until its update or job has ended, and shows the progress
// (progress.go). job.go and hook.go handle jobs and pre_start hooks, and settled.go changes that start no task. It
// serves the commands that change one service, with the rules by which agent/deploy judges a stack.
//
// It differs from the docker command in three ways:
//
//   - It returns an error when a slot keeps failing, where the docker command would wait forever. That takes three
//     failures, or two if the task is rejected, as when its image cannot be pulled (failure.go). The swarm keeps
//     following the restart policy.
//   - It waits until the swarm has completed an update, even if all tasks are already running. If the update is paused
//     or rolled back, it fails and names the task that caused it. The docker command reports convergence in the middle
//     of a slow update, and treats a rollback as a success.
//   - It fails if a task finds no node in time, or if somebody else changes the service meanwhile (outcome.go).
package converge
