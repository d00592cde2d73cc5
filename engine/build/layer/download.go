package layer

import (
	"archive/tar"
	"context"
	_ "crypto/sha512" // for checksums
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/meshswarm/meshswarm/internal/ipaddr"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
	"github.com/meshswarm/meshswarm/netstack/packet"
)

// maxSilence is how long a server may send nothing.
const maxSilence = time.Minute

// CheckURL reports whether a source of ADD is a URL. It refuses Git repositories, and a checksum that is invalid or
// has no URL.
func CheckURL(source, checksum string) (isURL bool, err error) {
	isURL = strings.HasPrefix(source, "http://") || strings.HasPrefix(source, "https://")
	isSCPLike := strings.HasPrefix(source, "git@") && strings.Contains(source, ":")
	isGit := strings.HasPrefix(source, "git://") || strings.HasPrefix(source, "ssh://") || isSCPLike
	if isURL {
		u, err := url.Parse(source)
		if err != nil {
			return true, fmt.Errorf("the URL is invalid: %w", errors.Unwrap(err))
		}
		isGit = strings.HasSuffix(u.Path, ".git")
	}
	switch {
	case isGit:
		return true, errors.New("a Git repository as a source is not supported: ADD the URL of an archive, or " +
			"RUN git clone")
	case checksum == "":
	case !isURL:
		return false, errors.New("--checksum is only for a URL")
	case digest.Digest(checksum).Validate() != nil:
		return true, fmt.Errorf("--checksum=%.150s is not like sha256: and 64 hexadecimal digits", checksum)
	}
	return isURL, nil
}

// Route says how a download may reach its server.
type Route struct {
	Proxy proxyenv.BuildProxy
	// IsPublic is set for a build that may reach only public addresses.
	IsPublic func(netip.Addr) bool
	// CheckMachine, if set, refuses the ports of the node's own machine.
	CheckMachine func(netip.AddrPort) error
}

// Download gets the file at a URL, and keeps it in the directory dir until done is called. It reaches what tasks reach
// outside of the swarm: neither the node's loopback nor link-local addresses. The checksum may be empty.
func Download(ctx context.Context, source, checksum, dir string, route Route) (s Source, done func(), err error) {
	var nat64 ipaddr.NAT64
	lacksIPv4 := ipaddr.IsIPv6Only()
	if lacksIPv4 || route.IsPublic != nil {
		nat64, _ = ipaddr.FindNAT64(ctx) // the rules below still know the usual prefix, and the metadata address
	}
	return download(ctx, source, checksum, dir, route, func(to netip.AddrPort) bool {
		a := to.Addr()
		if lacksIPv4 && ipaddr.IsMetadata(a) {
			return false
		}
		if inner, translated := nat64.ToIPv4(a); translated {
			a = inner
		}
		isRemote := packet.IsRemote(a, func(netip.Addr) bool { return false })
		isMetadata := packet.IsMetadata(netip.AddrPortFrom(a, to.Port()))
		return isRemote && !isMetadata && (route.IsPublic == nil || route.IsPublic(a))
	})
}

func download(
	ctx context.Context, source, checksum, dir string, route Route, allowed func(netip.AddrPort) bool,
) (s Source, done func(), err error) {
	if _, err := CheckURL(source, checksum); err != nil {
		return Source{}, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(maxSilence, func() { cancel(errors.New("the server has sent nothing for a minute")) })
	defer silence.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, source, nil)
	if err != nil {
		return Source{}, nil, err
	}
	// The rule is applied to each address that is dialed, so also after a redirect, and whatever a name resolves to.
	dialer := &net.Dialer{Control: func(_, address string, _ syscall.RawConn) error {
		switch to, err := netip.ParseAddrPort(address); {
		case err == nil && allowed(to):
			if route.CheckMachine != nil {
				return route.CheckMachine(to)
			}
			return nil
		case route.IsPublic != nil:
			return errors.New("this stack's builds reach only public addresses")
		}
		return errors.New("a build cannot reach the node's loopback or link-local addresses, or a metadata service")
	}}
	client := http.Client{Transport: &http.Transport{
		Proxy: route.Proxy.ForRequest, DialContext: dialer.DialContext, DisableKeepAlives: true,
	}}
	resp, err := client.Do(req)
	if err != nil {
		return Source{}, nil, fmt.Errorf("download: %w", errors.Unwrap(err)) // without the URL, which may have a token
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return Source{}, nil, fmt.Errorf("download: the server answers %d %s", resp.StatusCode,
			http.StatusText(resp.StatusCode))
	}
	f := &file{kind: tar.TypeReg, mode: 0o600}
	if f.content, err = keep(watched{resp.Body, silence}, digest.Digest(checksum), dir); err != nil {
		return Source{}, nil, fmt.Errorf("download: %w", err)
	}
	if modified, err := http.ParseTime(resp.Header.Get("Last-Modified")); err == nil {
		f.time = max(0, modified.Unix())
	}
	return single(req.URL.Path, f), func() { _ = f.content.spool.file.Close() }, nil
}

// keep stores a download in a spool of its own.
func keep(r io.Reader, want digest.Digest, dir string) (*content, error) {
	s, err := newSpool(dir, maxAdded)
	if err != nil {
		return nil, err
	}
	var sum digest.Digester
	if want != "" {
		sum = want.Algorithm().Digester()
		r = io.TeeReader(r, sum.Hash())
	}
	c, err := s.add(r)
	if err == nil && want != "" && sum.Digest() != want {
		err = fmt.Errorf("the checksum is %s, not %s", sum.Digest(), want)
	}
	if err == nil {
		err = s.out.Flush()
	}
	if err != nil {
		return nil, errors.Join(err, s.file.Close())
	}
	return c, nil
}

// watched is a reader that resets a timer at each Read, so that the timer fires only when the server stalls.
type watched struct {
	r       io.Reader
	silence *time.Timer
}

func (w watched) Read(b []byte) (int, error) {
	w.silence.Reset(maxSilence)
	return w.r.Read(b)
}
