# Sidekiq: app.rb PORT. Jobs that fail at first and that wait; a worker that has to go gives back what it has begun.
require 'sidekiq'
require 'sidekiq/api'
require_relative 'versions'

PORT = Integer(ENV['WEFT_APP_PORT'] ||= ARGV[0])
Sidekiq.configure_client { |config| config.redis = { port: PORT } }
Sidekiq.configure_server { |config| config.redis = { port: PORT } }

class Doubling
  include Sidekiq::Worker

  def perform(n)
    Sidekiq.redis { |r| r.hincrby('began', n, 1); r.rpush('results', 2 * n) }
  end
end

class Failing
  include Sidekiq::Worker
  sidekiq_options retry: 3

  def perform(n)
    raise 'not yet' if Sidekiq.redis { |r| r.hincrby('began', "failing#{n}", 1) } < 3
    Sidekiq.redis { |r| r.rpush('failed', n) }
  end
end

class Long
  include Sidekiq::Worker

  def perform
    began = Sidekiq.redis { |r| r.incr('long') }
    sleep 600 if began == 1
    Sidekiq.redis { |r| r.set('long done', began) }
  end
end

def call(*words) = Sidekiq.redis { |r| r.call(*words) }

def wait_for(what)
  ends = Process.clock_gettime(Process::CLOCK_MONOTONIC) + 120
  until yield
    raise "not in time: #{what}" if Process.clock_gettime(Process::CLOCK_MONOTONIC) > ends
    sleep 0.01
  end
end

# Longer than a processor waits for a job (2 s): one that is given back must not go to a worker that ends, too.
def start = spawn('sidekiq', '-r', "./#{File.basename(__FILE__)}", '-c', '5', '-t', '3', out: '/dev/null')

def check(what, got, wanted)
  raise "#{what}: got #{got.inspect}, wanted #{wanted.inspect}" unless got == wanted
end

def main
  workers = [start, start]
  200.times { |n| Doubling.perform_async(n) }
  Sidekiq::Client.push_bulk('class' => Doubling, 'args' => (200...300).map { |n| [n] })
  10.times { |n| Failing.perform_async(n) }
  Doubling.perform_in(1, 300)
  check('scheduled', Sidekiq::ScheduledSet.new.size, 1)
  wait_for('plain jobs') { call('LLEN', 'results') >= 300 }

  # What fails comes back after 15 seconds and more: it is told to come at once.
  wait_for('failed jobs') do
    Sidekiq::RetrySet.new.retry_all
    call('LLEN', 'failed') == 10
  end
  wait_for('the delayed job') do
    scheduler.enqueue_jobs
    call('LLEN', 'results') == 301
  end
  began = as_map(call('HGETALL', 'began'))
  check('begun', began.reject { |name, times| times == (name.start_with?('failing') ? '3' : '1') }, {})
  check('results', call('LRANGE', 'results', 0, -1).map(&:to_i).sort, (0..300).map { |n| 2 * n })

  Long.perform_async
  wait_for('the long job') { call('GET', 'long') }
  workers.each { |pid| Process.kill('TERM', pid) }
  workers.each { |pid| Process.wait(pid) }
  workers = [start]
  wait_for('the long job, again') { call('GET', 'long done') == '2' }
  wait_for('statistics') { Sidekiq::Stats.new.processed >= 301 }
  check('left', [Sidekiq::Queue.new.size, Sidekiq::RetrySet.new.size, Sidekiq::DeadSet.new.size], [0, 0, 0])
ensure
  workers.each { |pid| Process.kill('KILL', pid) rescue nil }
end

main if $PROGRAM_NAME == __FILE__
