# `ruby jobs.rb sidekiq` uses Debian's ruby-sidekiq as an application would, with the server in REDIS_URL. Its worker loads this file too.
require "sidekiq"
require "sidekiq/api"
require "timeout"

TIMEOUT_SECONDS = 90
Redis.silence_deprecations = true
Sidekiq.redis = { url: ENV.fetch("REDIS_URL"), network_timeout: TIMEOUT_SECONDS, pool_timeout: TIMEOUT_SECONDS }
Sidekiq.options[:poll_interval_average] = 1

class RecordJob
  include Sidekiq::Worker
  sidekiq_options retry: 1
  sidekiq_retry_in { 1 }

  def perform(number)
    raise "negative number" if number.negative?

    Sidekiq.redis { |redis| redis.rpush("results", number) }
  end
end

def results
  Sidekiq.redis { |redis| redis.lrange("results", 0, -1) }.map(&:to_i).sort
end

if $PROGRAM_NAME == __FILE__
  (-1...20).each { |number| RecordJob.perform_async(number) }
  RecordJob.perform_in(2, 20)
  worker = spawn("sidekiq", "--require", File.expand_path(__FILE__), "--concurrency", "3")
  begin
    Timeout.timeout(TIMEOUT_SECONDS) { sleep 0.2 until results.size >= 21 && Sidekiq::DeadSet.new.size == 1 }
  ensure
    Process.kill("TERM", worker)
    Process.wait(worker)
  end
  stats = Sidekiq::Stats.new
  actual = [results, stats.processed, stats.failed, stats.enqueued, stats.scheduled_size, stats.retry_size]
  raise "unexpected state: #{actual}" unless actual == [(0..20).to_a, 23, 2, 0, 0, 0]
end
