package change

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/internal/fail"
)

// takeBackup precedes every change.
func (j *job) takeBackup(ctx context.Context) error {
	if _, err := j.survey(ctx); err != nil {
		return err
	}
	if j.site.Backup == nil {
		return fail.New(fail.Usage, errors.New("cannot take a backup: no store is configured"),
			"name a store with --store URL")
	}
	id, err := j.site.Backup(ctx, j.say)
	if err != nil {
		return fmt.Errorf("take a backup before the change: %w", err)
	}
	j.Output = map[string]string{"backup": id}
	return nil
}
