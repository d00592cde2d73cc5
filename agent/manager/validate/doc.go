// Package validate fills in the defaults of specs, and checks them with the rules and texts of Swarm's control API. It
// also rejects settings that could never work, or would silently have no effect. A request for a feature that meshswarm
// lacks gets the status 501 with the feature's name, never a false success.
//
// Start with service.go. defaults.go has the defaults, of which clients fill in a few themselves
// (cmd/internal/service/options.go, cmd/compose), and features.go says what needs a newer level of the swarm.
//
// Features for which Docker's spec has no field, such as sites, schedules, hooks and replication, are service labels
// that begin with "meshswarm.", so that the docker command can set them. Unknown labels with that prefix are refused.
// The syntax of each is in its row of state.Labels. This package adds the checks that need the rest of the spec.
//
// The functions change no state. Most need only the spec, so that the command line can call them before it sends one.
// Package control checks conflicts between objects, such as names and ports.
package validate
