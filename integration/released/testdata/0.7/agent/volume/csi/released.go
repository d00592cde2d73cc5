package csi

import "log/slog"

// ReadReleased reads which cluster volumes a stopped node has.
func ReadReleased(dir string) (any, error) {
	n, err := NewNode(NodeConfig{Dir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	return n.mounted, nil
}
