package sandbox

import (
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The sandboxes of an earlier version continue when the node is updated, and the new version requests their
// descriptors.
func TestGolden(t *testing.T) {
	device := goldentest.Filled[DeviceSpec]()
	device.Name, device.MTU = "eth0", 1420
	device.Addrs = []netip.Prefix{netip.MustParsePrefix("10.0.0.5/24")}
	device.Gateways = []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	goldentest.CheckValue(t, "spec.json", goldentest.Codec[Spec]{
		Encode: func(s Spec) ([]byte, error) {
			dir := t.TempDir()
			if err := s.Write(dir); err != nil {
				return nil, err
			}
			return os.ReadFile(filepath.Join(dir, "spec.json"))
		},
		Decode: func(data []byte) (Spec, error) {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "spec.json"), data, 0o600); err != nil {
				return Spec{}, err
			}
			return ReadSpec(dir)
		},
	}, Spec{Kind: KindPacket, Devices: []DeviceSpec{device}})

	req := goldentest.Filled[request]()
	req.Version = 1
	goldentest.CheckValue(t, "request", goldentest.Codec[request]{
		Encode: func(q request) ([]byte, error) { return json.Marshal(q) }, Decode: parseRequest,
	}, req)
	answer := goldentest.Filled[reply]()
	answer.Version, answer.Error = 1, ""
	answer.Devices = []deviceReply{
		{Kind: KindPacket, MAC: "02:00:00:00:00:01", DeviceSpec: device},
		{Kind: KindTUN, Name: "eth1", NetworkID: "n", Addrs: device.Addrs, MTU: 1420},
	}
	goldentest.CheckValue(t, "reply", goldentest.Codec[reply]{
		Encode: func(r reply) ([]byte, error) { return json.Marshal(r) },
		Decode: func(data []byte) (reply, error) {
			r, err := parseReply(data)
			if err == nil {
				_, err = r.devices(2 + len(r.Devices))
			}
			return r, err
		},
	}, answer)
	goldentest.CheckWords(t, map[string]any{
		"1":              protocolVersion,
		"handover":       wantHandover,
		"sockets":        wantSockets,
		"traffic":        wantTraffic,
		"connect":        wantConnect,
		"remove":         wantRemove,
		"unconnected":    wantUnconnected,
		"/run/meshswarm": MountPoint,
		"sandbox.sock":   SocketFile,
		"error":          ErrorFile,
	})
}
