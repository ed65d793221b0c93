package store

import (
	"cmp"
	"context"

	"github.com/aws/aws-sdk-go-v2/config"
)

// FindAWSKeys returns the keys and the region that this user has in the environment or in AWS's shared files,
// and where the keys are. A profile overrides the environment. Fields that were not found are empty.
func FindAWSKeys(ctx context.Context, profile string) (found S3Options, place string) {
	if checkAWSFiles() != nil {
		return found, "" // opening the store reports it
	}
	env, _ := config.NewEnvConfig()
	name := cmp.Or(profile, env.SharedConfigProfile, "default")
	shared, _ := config.LoadSharedConfigProfile(ctx, name, func(o *config.LoadSharedConfigOptions) {
		o.ConfigFiles = []string{cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())}
		o.CredentialsFiles = []string{
			cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename()),
		}
	})
	keys, place := env.Credentials, "AWS_ACCESS_KEY_ID"
	if profile != "" || !keys.HasKeys() {
		keys, place = shared.Credentials, "the AWS profile "+name
	}
	return S3Options{
		AccessKeyID: keys.AccessKeyID, SecretAccessKey: keys.SecretAccessKey, SessionToken: keys.SessionToken,
		Region: cmp.Or(env.Region, shared.Region),
	}, place
}
