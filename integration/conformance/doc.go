// Package conformance compares sockets on each of meshswarm's paths with sockets behind the kernel's NAT. It needs
// root, iproute2 and nftables, but no shared engine: two nodes without privileges run their own.
//
//	go test ./integration/conformance -run . -v                        # the whole form
//	go test ./integration/conformance -run . -short                    # the short form, which CI runs
//	go test ./integration/conformance -run Sockets/urgent/egress -v    # some cases on some paths
//	go test ./integration/conformance -run . -short -args -patience 9s # fail sooner, on an idle machine
//	UPDATE=1 go test ./integration/conformance -run Manual             # write the list into the manual
//
// The test opens the sockets of both ends itself, in the network namespaces of the tasks and of the other machines. So
// a case is one function with both ends at hand. It returns an outcome, which is a category and never a time.
//
// Each case states the kernel's outcome, and the kernel's own paths check that statement. Any other outcome fails
// unless differences_test.go lists it with a reason. The forbidden outcomes cannot be listed. A listed difference that
// does not occur fails the whole form, and is a warning in the short form, unless it is marked with "sometimes".
//
// To add a case, write its function and add it to cases_test.go. It must not depend on the machine's speed: wait for a
// state with trial.await, and ask trial.patience how long to wait for something that may never happen.
package conformance
