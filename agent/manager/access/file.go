package access

import (
	"archive/tar"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/meshswarm/meshswarm/internal/textfile"
)

// File is what a user needs to reach a swarm. On disk it is an exported docker context for the first manager, so
// `docker context import` accepts it.
type File struct {
	// Name is the user's.
	Name     string
	Managers []Manager
	// CA, Cert and Key are PEM.
	CA, Cert, Key []byte
}

// Context is a docker context as the docker command stores it (meta.json).
type Context struct {
	Name      string                     `json:"Name"`
	Metadata  ContextMetadata            `json:"Metadata"`
	Endpoints map[string]ContextEndpoint `json:"Endpoints"`
}

// ContextMetadata describes a Context. Managers is empty in a context that meshswarm did not create.
type ContextMetadata struct {
	Description string    `json:"Description,omitempty"`
	Managers    []Manager `json:"meshswarm.managers,omitempty"`
	// SwarmID identifies the swarm, if it is known and Managers are reached over ssh. Unlike a certificate, an ssh
	// login keeps working after its machine has joined another swarm.
	SwarmID string `json:"meshswarm.swarm,omitempty"`
}

// ContextEndpoint is the address in a Context, under the key DockerEndpoint.
type ContextEndpoint struct {
	Host          string `json:"Host"`
	SkipTLSVerify bool   `json:"SkipTLSVerify"`
}

// DockerEndpoint is the name of a context's endpoint for the Engine API.
const DockerEndpoint = "docker"

const (
	metaName = "meta.json"
	tlsDir   = "tls/" + DockerEndpoint + "/"
	maxFile  = 1 << 20
)

// ErrFile means that a file is not a File.
var ErrFile = errors.New("not a file that `meshswarm access add` has written")

// Encode returns the file's content, a tar archive.
func (f *File) Encode() ([]byte, error) {
	if len(f.Managers) == 0 {
		return nil, errors.New("no manager has an address")
	}
	first := f.Managers[0]
	meta, err := json.Marshal(Context{
		Name:      f.Name,
		Metadata:  ContextMetadata{Description: "meshswarm: " + f.Name + " at " + first.Name, Managers: f.Managers},
		Endpoints: map[string]ContextEndpoint{DockerEndpoint: {Host: "tcp://" + first.Addr}},
	})
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	add := func(name string, data []byte) error {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(data))}); err != nil {
			return err
		}
		_, err := archive.Write(data)
		return err
	}
	err = errors.Join(add(metaName, meta), add(tlsDir+"ca.pem", f.CA), add(tlsDir+"cert.pem", f.Cert),
		add(tlsDir+"key.pem", f.Key), archive.Close())
	return out.Bytes(), err
}

// ReadFile reads what Encode has returned, even if a shell or git has changed its encoding or its line endings. The
// error is ErrFile if it is something else.
func ReadFile(r io.Reader) (*File, error) {
	content, err := io.ReadAll(io.LimitReader(r, maxFile))
	if err != nil {
		return nil, ErrFile
	}
	if content, err = textfile.Decode(content); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}

	if f, err := parseFile(content); err == nil {
		return f, nil
	}
	return parseFile(bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n")))
}

// IsUserKey reports whether a certificate and a key, in PEM, are those of a File.
func IsUserKey(cert, key []byte) bool {
	pair, err := tls.X509KeyPair(cert, key)
	return err == nil && pair.Leaf.Issuer.CommonName == authorityName
}

func parseFile(content []byte) (*File, error) {
	f := &File{}
	var meta []byte
	parts := map[string]*[]byte{
		metaName: &meta, tlsDir + "ca.pem": &f.CA, tlsDir + "cert.pem": &f.Cert, tlsDir + "key.pem": &f.Key,
	}
	for archive := tar.NewReader(bytes.NewReader(content)); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil && parts[h.Name] != nil {
			*parts[h.Name], err = io.ReadAll(io.LimitReader(archive, maxFile))
		}
		if err != nil {
			return nil, ErrFile
		}
	}
	var c Context
	if json.Unmarshal(meta, &c) != nil || len(c.Metadata.Managers) == 0 {
		return nil, ErrFile
	}
	if len(f.CA) == 0 || len(f.Cert) == 0 {
		return nil, ErrFile
	}
	f.Name, f.Managers = c.Name, c.Metadata.Managers
	for _, m := range f.Managers {
		if _, _, err := net.SplitHostPort(m.Addr); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrFile, err)
		}
	}
	if _, err := ClientTLS(f.CA, f.Cert, f.Key); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}
	return f, nil
}

// ClientTLS returns a client's configuration from PEM. Without ca it trusts the machine's authorities, and without cert
// it presents no certificate.
func ClientTLS(ca, cert, key []byte) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(ca) > 0 {
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(ca) {
			return nil, errors.New("ca.pem has no certificate")
		}
	}
	if len(cert) > 0 {
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("read cert.pem and key.pem: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}
