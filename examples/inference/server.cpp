#include "server.hpp"

namespace inference {

covey::task<void> server::on_start() { m_model.emplace(co_await m_weights.get(), m_launch); }

covey::task<std::vector<answer>> server::ask(covey::context& ctx, std::span<const picture> questions) const {
    const std::vector<std::uint32_t> found = co_await m_model->run(questions);
    std::vector<answer> answers;
    for (const std::uint32_t which : found) answers.push_back({which, static_cast<std::uint32_t>(questions.size()), ctx.self()});
    co_return answers;
}

}  // namespace inference
