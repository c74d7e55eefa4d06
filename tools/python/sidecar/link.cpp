#include <python/sidecar/link.hpp>

#include <covey/util/files.hpp>

#include <utility>

namespace sidecar {

namespace {

constexpr std::uint32_t max_fields = 16, max_field_bytes = 1U << 28;

bool read_exactly(int socket, void* target, std::size_t size) {
    return std::cmp_equal(covey::util::read_all(socket, {static_cast<std::byte*>(target), size}), size);
}

void append_size(std::string& to, std::size_t size) {
    const auto number = static_cast<std::uint32_t>(size);
    to.append(reinterpret_cast<const char*>(&number), sizeof number);
}

}  // namespace

python_link& python_link::get() {
    static auto* const one = new python_link;
    return *one;
}

bool python_link::receive(operation& next) const {
    std::uint32_t count = 0;
    if (!read_exactly(m_socket, &count, sizeof count) || count < 2 || count > max_fields) return false;
    next.arguments.assign(count - 2, {});
    for (std::uint32_t i = 0; i < count; ++i) {
        std::string& field = i == 0 ? next.id : i == 1 ? next.verb : next.arguments[i - 2];
        std::uint32_t size = 0;
        if (!read_exactly(m_socket, &size, sizeof size) || size > max_field_bytes) return false;
        field.resize(size);
        if (!read_exactly(m_socket, field.data(), size)) return false;
    }
    return true;
}

void python_link::send(const std::string& id, const char* verb, const fields& values) {
    std::string message;
    const auto append = [&message](std::string_view field) {
        append_size(message, field.size());
        message.append(field);
    };
    append_size(message, values.size() + 2);
    append(id);
    append(verb);
    for (const std::string& each : values) append(each);
    const std::lock_guard lock(m_sending);
    static_cast<void>(covey::util::write_all(m_socket, covey::as_bytes_view(message)));  // the reader notices that Python has gone
}

covey::task<fields> python_link::ask(std::string id, fields values) {
    const auto open = std::make_shared<question>();
    std::string number;
    {
        const std::lock_guard lock(m_mutex);
        number = std::to_string(++m_asked);
        m_questions[number] = open;
    }
    values.insert(values.begin(), number);
    send(id, "ask", values);
    try {
        co_await open->is_answered.wait();
    } catch (const covey::stopped&) {
        send(id, "drop", fields(1, number));
        const std::lock_guard lock(m_mutex);
        m_questions.erase(number);
        throw;
    }
    co_return std::move(open->answer);
}

void python_link::take_answer(operation answer) {
    std::unique_lock lock(m_mutex);
    const auto found = m_questions.extract(answer.id);
    lock.unlock();
    if (found.empty()) return;
    found.mapped()->answer = std::move(answer.arguments);
    found.mapped()->is_answered.set();
}

}  // namespace sidecar
