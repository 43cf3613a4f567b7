# What differs between Sidekiq 6, which uses redis-rb, and Sidekiq 7, which uses redis-client and RESP3.
require 'sidekiq'
require 'sidekiq/scheduled'

if Sidekiq::VERSION.to_i < 7
  Redis.silence_deprecations = true
  REDIS_ERROR = Redis::BaseError
  def scheduler = Sidekiq::Scheduled::Enq.new
else
  REDIS_ERROR = RedisClient::Error
  def scheduler = Sidekiq::Scheduled::Enq.new(Sidekiq.default_configuration)
end

# A map, from either protocol's reply.
def as_map(reply) = reply.is_a?(Hash) ? reply : reply.each_slice(2).to_h
