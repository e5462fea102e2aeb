module kvfleet.invalid/kvfleet.git/clients/go

go 1.27
