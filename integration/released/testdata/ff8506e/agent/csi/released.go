package csi

import "log/slog"

// ReadReleased reads which cluster volumes a stopped node has.
func ReadReleased(dir string) (any, error) {
	m, err := NewMounts(&Finder{Dir: dir}, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return m.held, nil
}
