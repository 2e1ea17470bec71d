package deaths

import "github.com/mirrormq/mirrormq/internal/model/entry"

// answer is a callback, usually the reply to a rejection, that waits until a job has finished. If the queue's jobs
// are held back, it is called earlier: see answerLater.
type answer struct {
	job  *deadLetterJob
	give func()
}

func giveAnswers(answers []answer) {
	for _, a := range answers {
		a.give()
	}
}

// answerLater calls give once a queue's current jobs have finished. If they must wait, it calls give as soon as the log
// has the deaths of all rejected messages. It also calls give if this broker stops leading.
func (d *Tracker) answerLater(q entry.QueueID, give func()) {
	jobs := d.jobsOf(q)
	if len(jobs) == 0 {
		give()
		return
	}
	l := d.queues[q]
	l.answers = append(l.answers, answer{jobs[len(jobs)-1], give})
	d.Reconsider(q)
}

// answerFor gives the answers that have waited for a job.
func (l *deadLetterJobs) answerFor(finished *deadLetterJob) {
	for len(l.answers) > 0 && l.answers[0].job == finished {
		give := l.answers[0].give
		l.answers[0] = answer{}
		l.answers = l.answers[1:]
		give()
	}
}
