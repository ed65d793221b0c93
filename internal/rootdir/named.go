package rootdir

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"
)

// OpenNamed opens a regular file that a person or a configuration names, such as a certificate. Unlike [Open]
// it follows links; it waits only for a file lease, and for at most [leaseWait].
func OpenNamed(path string) (*os.File, error) {
	// Opening a device can have an effect, so it is not even opened.
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "open", Path: path, Err: ErrNotRegular}
	}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0)
		if err == nil {
			return onlyRegular(f)
		}
		if !errors.Is(err, syscall.EWOULDBLOCK) || time.Since(began) > leaseWait {
			return nil, err
		}
	}
}

// leaseWait is far longer than steward holds the lease of a certificate that it replaces.
const leaseWait = 3 * time.Second

// ReadNamed reads a regular file of at most limit bytes that a person or a configuration names.
func ReadNamed(path string, limit int64) ([]byte, error) {
	f, err := OpenNamed(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return ReadAll(f, limit)
}

// MaxPEM bounds a file with certificates or a key.
const MaxPEM = 1 << 20

// KeyPair is [tls.LoadX509KeyPair] for files in another user's directory, such as etcd's certificates.
func KeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadNamed(certFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadNamed(keyFile, MaxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
