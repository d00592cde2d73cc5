// Package sitespec defines a site: a route from a host name and a path to the tasks of a service, with its options.
// It reads and writes the text of sites (ParseSite), refuses options that contradict each other, and says which guards
// a path inherits (GuardsOf).
//
// It knows no store. Package state keeps sites in a service's labels, and agent/site serves them. A new option begins
// with a row in options.go.
package sitespec
