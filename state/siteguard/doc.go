// Package siteguard keeps closed what the guards of sites close: the options allow, auth and auth-url.
// sitespec.GuardsOf says which guards apply to a site. This package has two rules:
//
// A guard protects the port behind it, so no other site or published port reaches that port unless its owner says so.
// That is a check of one state.
//
// A URL keeps each of its guards, whichever service serves it. That compares two moments, and covers a dropped option,
// a removed site above a path, a removed path whose requests fall to a wider site, a moved route, and a redirect.
//
//   - swarm.go has the sites of all services, and finds the site that serves a URL.
//   - port.go finds the guarded ports, and the ways to them that have no guard.
//   - loss.go finds the URLs that a change would open. The leader refuses such a request.
//   - keep.go corrects a change instead. That is for rollbacks, and for the steps of a deploy, which are not refused.
//   - restore.go keeps public paths open under the guards that a rollback keeps, and finds paths that a change closes.
//   - restore_ports.go keeps a rollback from opening a way to a guarded port.
//   - private.go keeps private domains private, in refusals and rollbacks.
//   - anticipate.go gives paths the guards of a deploy's end while it runs.
//   - open.go has the sites and ports that are open against the rules. Old ones stay so until their owner decides.
//
// All functions are pure, apart from changing the specs that they are given.
package siteguard
