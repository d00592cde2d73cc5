package builds

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// indexPackages is a script that makes a directory of .deb files a repository for apt.
const indexPackages = `for deb in *.deb; do
	dpkg-deb --field "$deb"
	echo "Filename: ./$deb"; echo "Size: $(wc -c <"$deb")"; echo "SHA256: $(sha256sum <"$deb" | cut -c-64)"; echo
done >Packages`

// serve starts an HTTP server that the steps of a builder reach, until the test ends. Those of a node reach no loopback
// address. Docker's are in the machine's network, not in that of the tests.
func (b *builder) serve(t testing.TB, handler http.Handler) {
	t.Helper()
	var l net.Listener
	var err error
	if b.kind == docker {
		l, err = listenInParent()
	} else {
		l, err = net.Listen("tcp", outsideAddr(t)+":0")
	}
	check(t, err)
	server := &http.Server{Handler: handler}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	b.server = "http://" + l.Addr().String()
}

// listenInParent listens on the loopback address of the network that the tests were started in.
func listenInParent() (l net.Listener, err error) {
	parent, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", os.Getppid()))
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // for good: no other goroutine gets this thread
		if err = unix.Setns(int(parent.Fd()), unix.CLONE_NEWNET); err == nil {
			l, err = net.Listen("tcp", "127.0.0.1:0")
		}
	}()
	<-done
	return l, err
}

// outsideAddr returns an address of this machine that is not a loopback address.
func outsideAddr(t testing.TB) string {
	t.Helper()
	addrs, err := net.InterfaceAddrs()
	check(t, err)
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() && p.Addr().IsGlobalUnicast() {
			return p.Addr().String()
		}
	}
	skiptest.Lacks(t, "this machine has only loopback addresses, which a step does not reach")
	return ""
}
