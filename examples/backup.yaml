# A continuous, encrypted backup of the KvCluster `prod`, with a daily restore drill. See docs/operations/backup.md.
apiVersion: kvfleet.dev/v1alpha1
kind: KvBackup
metadata:
  name: prod
spec:
  clusterRef: {name: prod}
  repository:
    s3:
      bucket: backups
      region: eu-west-1
      # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
      credentialsSecret: s3
  retention: 30d
  encryption:
    # Replace it with your public key, which `age-keygen -y identity.txt` prints.
    recipients: [age1xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx]
    identitySecret: backup-key
