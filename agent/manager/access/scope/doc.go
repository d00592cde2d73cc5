// Package scope decides what a deployer sees and may deploy. A deployer is a user who is limited to the stacks and
// domains of a state.Scope.
//
// view.go has the part of the store that a deployer sees, and checker.go the checks of a service's spec. fields.go has
// a decision for each field of that spec, and state.Labels one for each label.
//
// A spec is broken down into uses, the things that it asks for, such as a capability, a port or a network. A use is
// free, or needs an admin. A deployer may keep a use that needs an admin for as long as the stack has it: a privilege
// in the same service, and a shared object in any of its services. Whatever is not listed needs an admin, so a new
// field or label is refused until somebody decides about it.
//
// An object belongs to the stack in its label state.LabelStack, and a volume to the stack in state.Cluster.Owners. A
// name proves nothing: shop_eu_data may belong to shop or to shop_eu. New names have to begin with their stack's only
// so that a deployer cannot occupy the names of others.
//
// The package changes nothing and does no I/O. Package control calls it within each decision. Messages are for the
// deployer, so they never name anything outside the scope, except those of Exits and Record, which are for admins.
package scope
