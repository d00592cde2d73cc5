// Package siteguard decides what a change of sites does to their guards: the options allow, auth and auth-url.
// sitespec.GuardsOf says which guards apply at one moment, and this package compares two moments.
//
// The rule is about URLs, so it covers every way to lose a guard: a dropped option, a removed site above a path, a
// removed path whose requests fall to a wider site, a route that moves to another service, and a redirect.
//
//   - swarm.go has the sites of all services, and finds the site that serves a URL.
//   - loss.go finds the URLs that a change would open. The leader refuses such a request.
//   - keep.go corrects a change instead. That is for rollbacks, and for the steps of a deploy, which are not refused.
//   - restore.go keeps public paths open under the guards that a rollback keeps, and finds paths that a change closes.
//   - private.go keeps private domains private, in refusals and rollbacks.
//   - anticipate.go gives paths the guards of a deploy's end while it runs.
//   - open.go has the routes from before guards were inherited, which stay open until their owner decides.
//
// All functions are pure.
package siteguard
