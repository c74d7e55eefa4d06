#include <covey/core/simulated_system.hpp>
#include <covey/durable/detail/journal_io.hpp>
#include <covey/durable/detail/support.hpp>

#include <utility>

namespace covey::durable::detail {
namespace {

class store_appender final : public journal_appender {
public:
    explicit store_appender(storage::appender blob) : m_blob(std::move(blob)) {}
    task<bool> append_before(bytes_view value, std::string fence) override { return m_blob.append_before(value, fence); }

private:
    storage::appender m_blob;
};

class store_io final : public journal_io {
public:
    explicit store_io(storage::store store) : m_store(std::move(store)) {}

    task<bool> create(std::string key, bytes_view value) override { return m_store.create(key, value); }
    task<void> put(std::string key, bytes_view value) override { return m_store.put(key, value); }
    task<std::optional<storage::bytes>> get(std::string key) override { return m_store.get(key); }
    task<std::optional<storage::bytes>> salvage(std::string key) override { return m_store.salvage(key); }
    task<std::unique_ptr<journal_appender>> create_appendable(std::string key) override {
        std::optional<storage::appender> blob = co_await m_store.create_appendable(key);
        if (!blob) co_return nullptr;
        co_return std::make_unique<store_appender>(std::move(*blob));
    }
    task<bool> exists(std::string key) override { return m_store.exists(key); }
    task<std::vector<std::string>> list() override { return m_store.list(); }
    task<void> remove(std::string key) override { return m_store.remove(key); }
    std::string location() const override { return m_store.location(); }

    std::uint64_t wall_time() override { return static_cast<std::uint64_t>(simulated_system::wall_clock().count()); }
    std::uint64_t random() override { return sortable_at(random_bytes(8)); }

private:
    storage::store m_store;
};

}  // namespace

std::shared_ptr<journal_io> io_of(storage::store store) { return std::make_shared<store_io>(std::move(store)); }

}  // namespace covey::durable::detail
