# An application of Sidekiq 7 or 8. ../application.py describes the actions and settings.
gem "sidekiq"
# The worker loads this file again.
if ARGV == ["work"]
  ARGV.replace(["--require", __FILE__])
  load Gem.bin_path("sidekiq", "sidekiq")
end

require "sidekiq"
require "sidekiq/api"

SETTINGS = JSON.parse(ENV.fetch("QUEUE_SETTINGS"))
ATTEMPTS = File.open(SETTINGS["attempts_file"], "a")

Sidekiq.default_configuration.then do |config|
  config.redis = { url: ENV.fetch("REDIS_URL"), network_timeout: 90, pool_timeout: 90 }
  config.logger.level = :warn
  config.concurrency = SETTINGS["concurrency"] if Sidekiq.server?
  config[:poll_interval_average] = 1
end

class Job
  include Sidekiq::Job
  sidekiq_options retry: 1
  sidekiq_retry_in { 1 }

  def perform(name, failures, payload)
    raise "wrong payload" unless payload == SETTINGS["payload"]

    ATTEMPTS.syswrite("#{name}\n")
    raise "planned failure" if failures.positive? && File.foreach(ATTEMPTS.path).count("#{name}\n") <= failures
  end
end

case ARGV
in ["enqueue"]
  $stdin.each_line do |line|
    jobs = JSON.parse(line)
    jobs.group_by { |_, delay| delay }.each do |delay, group|
      schedule = delay.zero? ? {} : { "at" => Time.now.to_f + delay }
      Sidekiq::Client.push_bulk("class" => Job, "args" => group.map { |name, _, failures| [name, failures, SETTINGS["payload"]] }, **schedule)
    end
    puts jobs.size
  end
in ["pending"]
  puts Sidekiq::Stats.new.then { |stats| stats.enqueued + stats.scheduled_size + stats.retry_size }
in ["inspect"]
  puts JSON.generate(
    waiting: Sidekiq::Queue.new.map(&:jid).uniq.size,
    scheduled: Sidekiq::ScheduledSet.new.scan("Job").map(&:jid).uniq.size,
    failed: Sidekiq::DeadSet.new.count { |job| job["error_message"] == "planned failure" },
    # The histograms of durations are bit fields.
    completed: Sidekiq::Metrics::Query.new.for_job("Job", minutes: 30).job_results["Job"].hist.values.flatten.sum,
    workers: Sidekiq::ProcessSet.new.count
  )
else
  abort "unknown action: #{ARGV}" unless Sidekiq.server?
end
