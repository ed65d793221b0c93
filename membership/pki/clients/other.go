//go:build !linux

package clients

import "errors"

// A capture needs Linux's packet sockets.
type capture struct{ fd int }

func openCapture([]uint16) (*capture, error) { return nil, errors.ErrUnsupported }
func (*capture) followPorts([]uint16) error  { return errors.ErrUnsupported }
func (*capture) readQueued(func(segment))    {}
func diagSockets(byte) ([]socket, error)     { return nil, errors.ErrUnsupported }
