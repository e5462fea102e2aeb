proves: a token that is no longer accepted does not use up what its tenant may send
file: node/src/app/admission.rs
find: |2-
          let admission = self.let_in(principal, action, deadline).await?;
          self.count(&admission, Way::Leader)?;
replace: |2-
          let limit = kvfleet_api::tenant::RateLimit::DEFAULT_0_2;
          let _ = self.group.rates().take(principal.claimed(), &limit, Way::Leader);
          let admission = self.let_in(principal, action, deadline).await?;
          self.count(&admission, Way::Leader)?;
check: [cargo, test, --locked, -p, kvfleet-node, --lib, --, "http::tests::rates::an_old_token"]
